package health

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/store"
	"stolon/tests/lib/certs"
)

func TestExpiryOfCertificatesIsRead(t *testing.T) {
	end := time.Now().Add(-time.Hour).Truncate(time.Second)
	cert, key := certs.New(t, t.TempDir(), "ca").SignUntil("server", end)
	w := NewDependencyWatcher(nil)
	w.AddFiles(func() []CertificateFile {
		return []CertificateFile{{Source: "unset"}, {Source: "key", Path: key}, {Source: "cert", Path: cert}}
	})
	w.readCertificates()
	if got := w.Current().Certificates; len(got) != 1 || got[0].Source != "cert" || !got[0].Expires.Equal(end) {
		t.Errorf("got %v, want only cert, which expires at %s", got, end)
	}
}

func TestUnknownMembersAreNotReportedAsUnreachable(t *testing.T) {
	w := NewDependencyWatcher(nil)
	w.recordMembers([]store.Member{{Name: "a"}, {Name: "b"}, {Name: "c", Error: "refused"}})
	if got := w.Current(); got.StoreVoters != 3 || !slices.Equal(got.UnreachableVoters, []string{"c"}) {
		t.Errorf("got %+v, want c of 3", got)
	}
	w.recordMembers([]store.Member{{Name: "a"}, {Name: "b", Unknown: "refused"}, {Name: "c", Unknown: "refused"}})
	if got := w.Current(); got.StoreVoters != 0 || got.UnreachableVoters != nil {
		t.Errorf("got %+v, want nothing known", got)
	}
}

func TestRenewalIsDueInTheLastFifthOfTheLifetime(t *testing.T) {
	cert, _ := certs.New(t, t.TempDir(), "ca").Sign("server") // for 90 days
	c, _ := CertificateFile{Path: cert}.read()
	if days := int(c.Expires.Sub(c.RenewalDue).Hours() / 24); days != 18 {
		t.Errorf("the renewal is due %d days before the expiry, want 18", days)
	}
}
