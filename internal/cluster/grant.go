package cluster

import (
	"time"

	"stolon/internal/postgresql/wal"
)

// Peer is the peer port of one keeper process.
type Peer struct {
	Address string `json:"address"` // host:port; the host may be a name
	// Fingerprint is the SHA-256 hash of the process's TLS certificate, in hexadecimal (protocol.md L4).
	Fingerprint string `json:"fingerprint"`
	// Token is a random secret of the keeper process. Only a client that can read the store can obtain the keeper's
	// grants (protocol.md L4).
	Token string `json:"token,omitempty"`
}

// IsZero reports whether the keeper has no peer port.
func (p Peer) IsZero() bool { return p == Peer{} }

// GrantRequest asks a keeper not to become a master for LeaseDuration (protocol.md L3).
type GrantRequest struct {
	// Token is that of the keeper's Peer.
	Token      string `json:"token"`
	ClusterUID string `json:"clusterUID"`
	// Proxy and Epoch are the UID and the current Epoch of the proxy's ProxyInfo.
	Proxy string `json:"proxy"`
	Epoch uint64 `json:"epoch"`
	// Master is the UID of the DB to which the proxy forwards.
	Master string `json:"master"`
	// DBs has the UIDs of all DBs whose keepers the proxy asks, including Master.
	DBs []string `json:"dbs"`
	// Serving reports that the proxy has a lease, and that Master has admitted its last probe, unless it was not asked to
	// probe (protocol.md F1).
	Serving bool `json:"serving,omitempty"`
}

// GrantResponse is a keeper's answer to a GrantRequest.
type GrantResponse struct {
	Granted bool `json:"granted,omitempty"`
	// WhyWithheld is why the request was not granted. It is informational.
	WhyWithheld string `json:"refusal,omitempty"`
	// RunsMaster reports that the postmaster of the request's Master ran at the keeper's last inspection. The field is
	// also set in a refusal. A response never names a DB, because any client gets a response.
	RunsMaster bool `json:"runsMaster,omitempty"`
	// ReadLeaseEnded reports that no process of the request's Master can have a read lease (protocol.md L10). It is also
	// set in a refusal.
	ReadLeaseEnded bool `json:"readLeaseEnded,omitempty"`
	// Position is the WAL position of the request's Master, and was read at most PositionAge before this response. It is
	// 0 unless that master's keeper has granted the request (protocol.md S26).
	Position    wal.LSN       `json:"position,omitempty"`
	PositionAge time.Duration `json:"positionAge,omitempty"` // nanoseconds in JSON
}

// A ServiceEnd is a position of a master that was read after certain proxies had last received anything from it. So
// these have forwarded no acknowledgement of a later commit (protocol.md S26). The zero value states nothing.
type ServiceEnd struct {
	DB       string  `json:"db"`
	Position wal.LSN `json:"position"`
	// Generation is that of the route under which this is stated. The statement is final if that route is a fence.
	Generation int64 `json:"generation"`
}
