package relay

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// A client is served beside a thousand that say nothing, that read nothing, that
// speak another protocol or that only cancel something.
func TestStrangersDisturbNobody(t *testing.T) {
	beside(t, &master{}, func(h *holder) {
		for _, crowd := range []struct {
			kind string
			size int
			says string
		}{
			{"silent", 1000, ""},
			{"not reading", 200, plainStart + strings.Repeat("x", 1<<17)},
			{"another protocol", 200, "GET / HTTP/1.1\r\nHost: master\r\n\r\n"},
			{"a packet without end", 200, "\x00\x00\x27\x10\x00\x03\x00\x00user"},
			{"a giant packet", 200, "\x7f\xff\xff\xff\x00\x03\x00\x00" + strings.Repeat("x", 1<<17)},
			{"a tiny packet", 200, "\x00\x00\x00\x01\x00\x00\x00\x00"},
			{"cancelling", 1000, startup(cancelRequest, "12345678")},
		} {
			strangers := make([]net.Conn, crowd.size)
			for i := range strangers {
				stranger := h.l.connect()
				strangers[i] = stranger
				if crowd.says != "" {
					go io.WriteString(stranger, crowd.says)
				}
			}
			time.Sleep(time.Second)
			client, answer := h.begin(plainStart)
			h.want("beside clients of the kind "+crowd.kind, answer, asksPass)
			go io.WriteString(client, "question")
			receive(t, client, "question") // this master repeats it
			client.Close()
			for _, stranger := range strangers {
				stranger.Close()
			}
		}
	})
}
