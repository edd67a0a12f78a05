package etcd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"stolon/internal/store/kv"
)

// A memberList is a response, with the metadata of its request. That has the user's token, if there is one.
type memberList struct {
	*clientv3.MemberListResponse
	credentials metadata.MD
}

// electionTime is how long the members may disagree on whether there is a leader, while they elect one. It is twice
// etcd's default election timeout.
const electionTime = 2 * time.Second

// A memberStatus is the result of a query of one member.
type memberStatus struct {
	kv.Member
	answered bool   // it has returned its status
	leader   uint64 // the ID of its leader; 0 if it has none, or has not answered
}

// Members implements kv.MemberLister. It queries each member at its advertised client URLs, even if these are not
// endpoints.
func (b *Backend) Members(ctx context.Context, withAlarms bool) ([]kv.Member, error) {
	list, _, err := request(ctx, b, kv.Read, "list the members",
		func(ctx context.Context, c *clientv3.Client) (memberList, error) {
			credentials, _ := metadata.FromOutgoingContext(ctx)
			resp, err := c.MemberList(ctx)
			return memberList{resp, credentials}, err
		})
	if err != nil {
		return nil, err
	}
	alarms := &clientv3.AlarmResponse{}
	if withAlarms {
		alarms, _, err = request(ctx, b, kv.Write, "list the alarms",
			func(ctx context.Context, c *clientv3.Client) (*clientv3.AlarmResponse, error) {
				return c.AlarmList(ctx)
			})
		if err != nil {
			return nil, err
		}
	}

	statuses := b.queryMembers(ctx, list, func(int) bool { return true })
	out := make([]kv.Member, len(statuses))
	for i, s := range statuses {
		out[i] = s.Member
	}
	for _, i := range b.findCutOff(ctx, list, statuses) {
		out[i].Error = "it has no leader, although other members have one"
	}

	for _, a := range alarms.Alarms {
		if i := slices.IndexFunc(list.Members, func(m *etcdserverpb.Member) bool { return m.ID == a.MemberID }); i >= 0 {
			out[i].Alarms = append(out[i].Alarms, a.Alarm.String())
		}
	}
	return out, nil
}

// queryMembers returns a status for each member of the list. It is zero unless the member's index is selected.
func (b *Backend) queryMembers(ctx context.Context, list memberList, selected func(int) bool) []memberStatus {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()

	statuses := make([]memberStatus, len(list.Members))
	var wg sync.WaitGroup
	for i, m := range list.Members {
		if selected(i) {
			wg.Go(func() { statuses[i] = b.member(ctx, m, list.credentials) })
		}
	}
	wg.Wait()
	return statuses
}

// findCutOff returns the indexes of the members that are cut off from their peers. Such a member still returns its
// status, but has no leader. That also happens briefly in an election, so a second query must confirm it.
func (b *Backend) findCutOff(ctx context.Context, list memberList, first []memberStatus) []int {
	if len(cutOff(first, first)) == 0 {
		return nil
	}
	select {
	case <-ctx.Done():
		return nil
	case <-time.After(electionTime):
	}
	return cutOff(first, b.queryMembers(ctx, list, func(i int) bool { return first[i].answered }))
}

// cutOff returns the indexes of the members that had no leader in both queries, while another member kept its leader.
func cutOff(first, second []memberStatus) []int {
	var leaderless []int
	leaderStays := false
	for i := range first {
		switch {
		case !first[i].answered, !second[i].answered, first[i].leader != second[i].leader:
		case first[i].leader == 0:
			leaderless = append(leaderless, i)
		default:
			leaderStays = true
		}
	}
	if !leaderStays {
		return nil
	}
	return leaderless
}

// member returns the status of one member. If the endpoints use TLS, only a URL with TLS gets the credentials.
func (b *Backend) member(ctx context.Context, m *etcdserverpb.Member, credentials metadata.MD) memberStatus {
	out := memberStatus{Name: m.Name, Learner: m.IsLearner, URLs: m.ClientURLs}
	failure := "it has not started yet" // a member has no client URLs until it has started
	var unknown string
	for _, url := range m.ClientURLs {
		ctx := ctx
		if !b.https || strings.HasPrefix(url, "https://") {
			ctx = metadata.NewOutgoingContext(ctx, credentials)
		}

		s, err := b.status(ctx, url)
		switch {
		case err == nil && s.Header.GetMemberId() == m.ID:
			out.answered = true
			out.leader = s.Leader
			out.Denied = false
			out.Version = s.Version
			out.Size, out.Quota = s.DbSize, s.DbSizeQuota
			return out
		case err == nil: // as if it advertises localhost, or a load balancer
			unknown = "another server answers at " + url
		case errors.Is(err, rpctypes.ErrPermissionDenied), isTokenRefused(err):
			// Some releases, such as 3.5.30, report their status only to root. A member that has restarted may not know
			// the token, and a URL without TLS may not have been sent it.
			out.Denied = true
		case tlsAdvice(err) != "": // a server runs there
			unknown = strings.TrimPrefix(dialReason(err), ": ")
		default:
			failure = cmp.Or(strings.TrimPrefix(dialReason(err), ": "), "no answer in time")
		}
	}

	switch {
	case out.Denied:
	case unknown != "":
		out.Unknown = unknown
	default:
		out.Error = failure
	}
	return out
}

// status requests the status of the server at a URL, on a new connection.
func (b *Backend) status(ctx context.Context, url string) (*clientv3.StatusResponse, error) {
	client, err := b.newClient(url)
	if err != nil {
		return nil, err
	}
	defer client.Close()

	// Client.Status would open a second connection.
	remote := etcdserverpb.NewMaintenanceClient(client.ActiveConnection())
	return clientv3.NewMaintenanceFromMaintenanceClient(remote, client).Status(ctx, url)
}
