package conf

import (
	"slices"

	"stolon/internal/cluster"
)

// scramDefaultMajor is the first version that stores passwords as SCRAM by default.
const scramDefaultMajor = 14

// RejectStandbys is the line of pg_hba.conf that keeps every standby from streaming.
const RejectStandbys = "host replication all all reject"

// hba returns the lines of pg_hba.conf for an instance with the given parameters.
func (r Renderer) hba(access Access, params map[string]string) []string {
	return HBA(HBAInput{
		DB:           r.DB.UID,
		Superuser:    r.Setup.Superuser,
		Replication:  r.Setup.Replication,
		TLSOnly:      r.Setup.Replication.TLS.Required(),
		Strict:       r.settings().DefaultSUReplAccessMode == cluster.AccessStrict,
		Others:       r.peerAddresses(),
		UsersKeptOut: access == InternalOnly,
		Users:        r.userHBA(),
		UsersMethod:  r.userAuthMethod(params["password_encryption"]),
		SlotSync:     r.syncsSlots(),
		Upgrading:    r.Data.Upgrade() != nil,
	})
}

// peerAddresses returns the sorted addresses of the DBs that may have to connect to this one. Other DBs connect to a
// master. While the master is being replaced they also connect to any standby, because the elected standby may have to
// fetch WAL from another standby.
func (r Renderer) peerAddresses() []string {
	isSource := r.DB.Spec.Role == cluster.RoleMaster || FollowsExternal(r.DB)
	fenced := r.Data.Proxy != nil && r.Data.IsFenced()
	if !isSource && !fenced {
		return nil
	}

	var addresses []string
	for uid, peer := range r.Data.DBs {
		if uid != r.DB.UID && peer.Status.ListenAddress != "" {
			addresses = append(addresses, peer.Status.ListenAddress)
		}
	}
	slices.Sort(addresses)
	return addresses
}

// userAuthMethod returns the authentication method of the default lines for users, or "" for md5. A cluster that
// has never stored an MD5 hash doesn't offer that method.
func (r Renderer) userAuthMethod(passwordEncryption string) string {
	const scram = "scram-sha-256"
	scramByDefault := passwordEncryption == "" && r.Instance.MajorVersion >= scramDefaultMajor
	if r.Instance.Scram && (passwordEncryption == scram || scramByDefault) {
		return scram
	}
	return ""
}

// ContainsUserHBA reports whether config has the given lines of the user.
func ContainsUserHBA(config Config, lines []string) bool {
	first := UserHBAStart(config.HBA, lines)
	return first >= 0 && slices.Equal(config.HBA[first:first+len(lines)], lines)
}
