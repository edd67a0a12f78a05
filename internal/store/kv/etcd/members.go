package etcd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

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

	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	out := make([]kv.Member, len(list.Members))
	var wg sync.WaitGroup
	for i, m := range list.Members {
		wg.Go(func() { out[i] = b.member(ctx, m, list.credentials) })
	}
	wg.Wait()

	for _, a := range alarms.Alarms {
		if i := slices.IndexFunc(list.Members, func(m *etcdserverpb.Member) bool { return m.ID == a.MemberID }); i >= 0 {
			out[i].Alarms = append(out[i].Alarms, a.Alarm.String())
		}
	}
	return out, nil
}

// member returns the status of one member. If the endpoints use TLS, only a URL with TLS gets the credentials.
func (b *Backend) member(ctx context.Context, m *etcdserverpb.Member, credentials metadata.MD) kv.Member {
	out := kv.Member{Name: m.Name, Learner: m.IsLearner, URLs: m.ClientURLs}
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
