package relay

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestClassifyPacket(t *testing.T) {
	tests := []struct {
		name, b string
		want    packetType
	}{
		{"startup packet", startup(protocol3, userPacket), plainStartup},
		{"newer protocol", startup(protocol3+2, userPacket), plainStartup},
		{"older protocol", startup(2<<16, userPacket), unknownPacket},
		{"TLS", startup(sslRequest, ""), encryptionRequest},
		{"GSS", startup(gssRequest, ""), encryptionRequest},
		{"TLS without a request", "\x16\x03\x01\x02\x00\x01", directTLS},
		{"cancel request", startup(cancelRequest, "12345678"), unknownPacket},
		{"incomplete", startup(protocol3, userPacket)[:20], unknownPacket},
		{"another protocol", "GET / HT", unknownPacket},
		{"nothing", "", unknownPacket},
	}
	for _, tt := range tests {
		if got := classifyPacket([]byte(tt.b)); got != tt.want {
			t.Errorf("%s: classifyPacket(%q) = %d, want %d", tt.name, tt.b, got, tt.want)
		}
	}
}

func TestClassifyResponse(t *testing.T) {
	negotiated := "v\x00\x00\x00\x0c\x00\x00\x00\x00\x00\x00\x00\x00"
	tests := []struct {
		name, b  string
		want     responseType
		response string
	}{
		{"starting up", string(fatalError("57P03", "starting up")), responseUnavailable, "starting up"},
		{"negotiated", negotiated + string(fatalError("57P03", "shutting down")), responseUnavailable, "shutting down"},
		{"no entry", string(fatalError("28000", "no pg_hba.conf entry")), responseRejected, "no pg_hba.conf entry"},
		{"another error", string(fatalError("3D000", "no such database")), responseRegular, "no such database"},
		{"no connection left", string(fatalError("53300", "too many clients")), responseTooManyClients, "too many clients"},
		{"a SQLSTATE in the message", string(fatalError("3D000", "57P03")), responseRegular, "57P03"},
		{"the beginning of an error", string(fatalError("57P03", "starting"))[:20], responseIncomplete, ""},
		{"the beginning of a negotiation", negotiated[:3], responseIncomplete, ""},
		{"a negotiation", negotiated, responseIncomplete, ""},
		{"a negotiation, then a password asked for", negotiated + "R", responseRegular, ""},
		{"a password asked for", "R\x00\x00\x00\x08\x00\x00\x00\x03", responseRegular, ""},
		{"no TLS", "N", responseRegular, ""},
		{"an error before version 3", "Ecould not fork new process for connection\n\x00", responseRegular, ""},
		{"a field without an end", "E\x00\x00\x00\x0aC57P03", responseRegular, ""},
		{"nothing", "", responseIncomplete, ""},
	}
	for _, tt := range tests {
		if got, response := classifyResponse([]byte(tt.b)); got != tt.want || response != tt.response {
			t.Errorf("%s: classifyResponse(%q) = %d, %q, want %d, %q", tt.name, tt.b, got, response, tt.want, tt.response)
		}
	}
}

func TestReadResponseStopsOnceClassified(t *testing.T) {
	long := string(fatalError("57P03", strings.Repeat("x", maxResponseSize-100)))
	endless := strings.Repeat("v\x00\x00\x00\x04", maxResponseSize)
	tests := []struct{ name, b, want string }{
		{"an error in pieces", long + "more", long},
		{"a password asked for", "Rest", "R"},
		{"the end", long[:100], long[:100]},
	}
	for _, tt := range tests {
		got, err := readResponse(iotest.OneByteReader(strings.NewReader(tt.b)))
		if string(got) != tt.want || (err != nil && !errors.Is(err, io.EOF)) {
			t.Errorf("%s: readResponse = %d bytes, %v, want %d", tt.name, len(got), err, len(tt.want))
		}
	}
	if got, err := readResponse(strings.NewReader(endless)); err != nil || len(got) > 2*maxResponseSize {
		t.Errorf("readResponse of an endless one = %d bytes, %v", len(got), err)
	}
}

func FuzzReadPacket(f *testing.F) {
	f.Add([]byte(startup(protocol3, userPacket) + "rest"))
	f.Add([]byte(startup(sslRequest, "")))
	f.Add([]byte("\x00\x00\x00\x04\x00\x00\x00\x00"))
	f.Add([]byte("\x16\x03"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		got, err := readPacket(iotest.OneByteReader(r))
		if !bytes.HasPrefix(b, got) || len(b)-r.Len() != len(got) {
			t.Errorf("readPacket(%q) = %q, having read %d bytes", b, got, len(b)-r.Len())
		}
		if k := classifyPacket(got); err != nil && (k == plainStartup || k == encryptionRequest) {
			t.Errorf("readPacket(%q) = %q of kind %d, and %v", b, got, k, err)
		}
	})
}

func FuzzClassifyAnswer(f *testing.F) {
	f.Add(fatalError("57P03", "the database system is starting up"))
	f.Add([]byte("v\x00\x00\x00\x04E\x00\x00\x00\x05\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, _ := classifyResponse(b)
		// Further bytes don't change a classification.
		if again, _ := classifyResponse(append(bytes.Clone(b), "more"...)); v != responseIncomplete && again != v {
			t.Errorf("classifyResponse(%q) = %d, and with more %d", b, v, again)
		}
		if got, _ := readResponse(iotest.OneByteReader(bytes.NewReader(b))); !bytes.HasPrefix(b, got) {
			t.Errorf("readResponse(%q) = %q", b, got)
		}
	})
}
