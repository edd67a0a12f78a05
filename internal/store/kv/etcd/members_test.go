package etcd

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
)

// Status answers only requests with the token "root", which only the members of cluster 1 know.
func (m *member) Status(ctx context.Context, _ *etcdserverpb.StatusRequest) (*etcdserverpb.StatusResponse, error) {
	switch tokens := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC); {
	case len(tokens) == 0:
		return nil, rpctypes.ErrGRPCUserEmpty
	case tokens[0] != "root":
		return nil, rpctypes.ErrGRPCPermissionDenied
	case m.header().ClusterId != 1:
		return nil, rpctypes.ErrGRPCInvalidAuthToken
	}
	return &etcdserverpb.StatusResponse{Header: m.header(), Version: "3.5.30"}, nil
}

func TestMemberStatusWithAuthentication(t *testing.T) {
	address := startMember(t, 1, "").endpoint
	advertised := &etcdserverpb.Member{ClientURLs: []string{"http://" + address}}
	for _, tc := range []struct {
		name, scheme, token string
		denied              bool
	}{
		{"the token is accepted", "http://", "root", false},
		{"a denial is an answer", "http://", "stolon", true},
		{"a token of TLS endpoints is not sent in cleartext", "https://", "root", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b, err := Open(Config{Endpoints: tc.scheme + address, Timeout: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()

			got := b.member(t.Context(), advertised, metadata.Pairs(rpctypes.TokenFieldNameGRPC, tc.token))
			if got.Error != "" || got.Denied != tc.denied {
				t.Errorf("member = %+v, want no error and Denied = %t", got, tc.denied)
			}
		})
	}
}

func TestMemberStatusIsRequestedAtTheNextURLAfterADenial(t *testing.T) {
	denies, answers := "http://"+startMember(t, 2, "").endpoint, "http://"+startMember(t, 1, "").endpoint
	b, err := Open(Config{Endpoints: answers, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()

	token := metadata.Pairs(rpctypes.TokenFieldNameGRPC, "root")
	if got := b.member(t.Context(), &etcdserverpb.Member{ClientURLs: []string{denies}}, token); !got.Denied {
		t.Fatalf("with the first URL: member = %+v, want a denial", got)
	}
	got := b.member(t.Context(), &etcdserverpb.Member{ClientURLs: []string{denies, answers}}, token)
	if got.Denied || got.Version == "" {
		t.Errorf("with both URLs: member = %+v, want its version", got)
	}
}

func TestMemberAtWhoseURLAnotherServerAnswersIsUnknown(t *testing.T) {
	url := "http://" + startMember(t, 1, "").endpoint
	b, err := Open(Config{Endpoints: url, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()

	token := metadata.Pairs(rpctypes.TokenFieldNameGRPC, "root")
	got := b.member(t.Context(), &etcdserverpb.Member{ID: 2, ClientURLs: []string{url}}, token)
	if got.Unknown == "" || got.Error != "" || got.Version != "" {
		t.Errorf("member = %+v, want it unknown", got)
	}
}

func TestMemberWithoutLeaderIsCutOffUnlessThereIsAnElection(t *testing.T) {
	var silent memberStatus
	none := memberStatus{answered: true}
	a, b := memberStatus{answered: true, leader: 1}, memberStatus{answered: true, leader: 2}
	for name, tt := range map[string]struct {
		first, second []memberStatus
		want          []int
	}{
		"one is cut off":           {[]memberStatus{a, a, none}, []memberStatus{a, a, none}, []int{2}},
		"one doesn't answer":       {[]memberStatus{a, a, silent}, []memberStatus{a, a, silent}, nil},
		"an election begins":       {[]memberStatus{silent, a, none}, []memberStatus{silent, none, none}, nil},
		"an election lasts":        {[]memberStatus{none, none, none}, []memberStatus{none, none, none}, nil},
		"an election ends":         {[]memberStatus{b, b, none}, []memberStatus{b, b, b}, nil},
		"another election follows": {[]memberStatus{a, a, none}, []memberStatus{b, b, none}, nil},
	} {
		if got := cutOff(tt.first, tt.second); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
