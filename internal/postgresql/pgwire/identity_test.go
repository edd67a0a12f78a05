package pgwire

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

func TestVerifyDistinguishesOtherServersFromUnavailableOnes(t *testing.T) {
	const (
		cleartext = "R\x00\x00\x00\x08\x00\x00\x00\x03"
		md5       = "R\x00\x00\x00\x0c\x00\x00\x00\x05salt"
		trust     = "R\x00\x00\x00\x08\x00\x00\x00\x00"
		noFork    = "Ecould not fork new process for connection\n\x00"
	)
	noEntry := string(FatalError(InvalidAuthorization, "no entry"))
	full := string(FatalError(TooManyConnections, "too many"))
	unknown := errors.New("any other error")

	for name, test := range map[string]struct {
		probe, control string
		want           error
	}{
		"the DB":           {cleartext, md5, nil},
		"another DB":       {md5, md5, postgresql.ErrOtherServer},
		"trust":            {trust, trust, postgresql.ErrOtherServer},
		"no entry":         {noEntry, noEntry, postgresql.ErrOtherServer},
		"not PostgreSQL":   {"HTTP/1.1 400", "HTTP/1.1 400", postgresql.ErrOtherServer},
		"LDAP":             {cleartext, cleartext, ErrAmbiguous},
		"too many clients": {full, full, ErrNotAccepting},
		"failed fork":      {noFork, noFork, unknown},
		"no response":      {"", "", unknown},
	} {
		err := VerifyIdentity(t.Context(), func(context.Context) (net.Conn, error) {
			conn, server := net.Pipe()
			go func() {
				defer server.Close()
				response := test.control
				if startup, _ := ReadPacket(server); strings.Contains(string(startup), conf.IdentityDatabase("db1")) {
					response = test.probe
				}
				_, _ = io.WriteString(server, response)
			}()
			return conn, nil
		}, "db1")

		if err != nil && !errors.Is(err, postgresql.ErrOtherServer) &&
			!errors.Is(err, ErrAmbiguous) && !errors.Is(err, ErrNotAccepting) {
			err = unknown
		}
		if !errors.Is(err, test.want) {
			t.Errorf("%s: Verify() = %v, want %v", name, err, test.want)
		}
	}
}
