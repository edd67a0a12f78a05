package relay

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func TestMisbehavingClientsDoNotAffectOthers(t *testing.T) {
	withMaster(t, &fakeMaster{}, func(h *holdWorld) {
		for _, group := range []struct {
			kind     string
			size     int
			response string
		}{
			{"silent", 1000, ""},
			{"not reading", 200, userStartup + strings.Repeat("x", 1<<17)},
			{"another protocol", 200, "GET / HTTP/1.1\r\nHost: master\r\n\r\n"},
			{"incomplete packet", 200, "\x00\x00\x27\x10\x00\x03\x00\x00user"},
			{"a giant packet", 200, "\x7f\xff\xff\xff\x00\x03\x00\x00" + strings.Repeat("x", 1<<17)},
			{"a tiny packet", 200, "\x00\x00\x00\x01\x00\x00\x00\x00"},
			{"cancelling", 1000, startup(cancelRequest, "12345678")},
		} {
			abusers := make([]net.Conn, group.size)
			for i := range abusers {
				abuser := h.l.connect()
				abusers[i] = abuser
				if group.response != "" {
					go io.WriteString(abuser, group.response)
				}
			}
			time.Sleep(time.Second)
			client, answer := h.startClient(userStartup)
			h.want("beside clients of the kind "+group.kind, answer, authSASL)
			go io.WriteString(client, "question")
			receive(t, client, "question") // the fake master echoes it
			client.Close()
			for _, abuser := range abusers {
				abuser.Close()
			}
		}
	})
}
