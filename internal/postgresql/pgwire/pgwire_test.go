package pgwire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

const userPacket = "user\x00postgres\x00\x00"

// startup encodes a packet of the startup phase.
func startup(code uint32, rest string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(8+len(rest)))
	return string(binary.BigEndian.AppendUint32(b, code)) + rest
}

func TestStartupPacketEncoding(t *testing.T) {
	want := startup(protocol3, "user\x00u\x00database\x00d\x00\x00")
	if got := string(StartupPacket("u", "d")); got != want {
		t.Errorf("StartupPacket() = %q, want %q", got, want)
	}
}

func TestClassifyPacket(t *testing.T) {
	tests := []struct {
		name, b string
		want    PacketType
	}{
		{"startup packet", startup(protocol3, userPacket), PlainStartup},
		{"newer protocol", startup(protocol3+2, userPacket), PlainStartup},
		{"older protocol", startup(2<<16, userPacket), UnknownPacket},
		{"TLS", startup(sslRequest, ""), EncryptionRequest},
		{"GSS", startup(gssRequest, ""), EncryptionRequest},
		{"TLS without a request", "\x16\x03\x01\x02\x00\x01", DirectTLS},
		{"cancel request", startup(cancelRequest, "12345678"), UnknownPacket},
		{"incomplete", startup(protocol3, userPacket)[:20], UnknownPacket},
		{"another protocol", "GET / HT", UnknownPacket},
		{"nothing", "", UnknownPacket},
	}
	for _, tt := range tests {
		if got := ClassifyPacket([]byte(tt.b)); got != tt.want {
			t.Errorf("%s: ClassifyPacket(%q) = %d, want %d", tt.name, tt.b, got, tt.want)
		}
	}
}

func TestClassifyResponse(t *testing.T) {
	negotiated := "v\x00\x00\x00\x0c\x00\x00\x00\x00\x00\x00\x00\x00"
	tests := []struct {
		name, b  string
		want     ResponseType
		response string
	}{
		{"starting up", string(FatalError("57P03", "starting up")), ResponseUnavailable, "starting up"},
		{"negotiated", negotiated + string(FatalError("57P03", "shutting down")), ResponseUnavailable, "shutting down"},
		{"no entry", string(FatalError("28000", "no pg_hba.conf entry")), ResponseRejected, "no pg_hba.conf entry"},
		{"another error", string(FatalError("3D000", "no such database")), ResponseRegular, "no such database"},
		{"no connection left", string(FatalError("53300", "too many clients")), ResponseTooManyClients, "too many clients"},
		{"a SQLSTATE in the message", string(FatalError("3D000", "57P03")), ResponseRegular, "57P03"},
		{"the beginning of an error", string(FatalError("57P03", "starting"))[:20], ResponseIncomplete, ""},
		{"the beginning of a negotiation", negotiated[:3], ResponseIncomplete, ""},
		{"a negotiation", negotiated, ResponseIncomplete, ""},
		{"a negotiation, then a password asked for", negotiated + "R", ResponseRegular, ""},
		{"a password asked for", "R\x00\x00\x00\x08\x00\x00\x00\x03", ResponseRegular, ""},
		{"no TLS", "N", ResponseRegular, ""},
		{"an error before version 3", "Ecould not fork new process for connection\n\x00", ResponseRegular, ""},
		{"a field without an end", "E\x00\x00\x00\x0aC57P03", ResponseRegular, ""},
		{"nothing", "", ResponseIncomplete, ""},
	}
	for _, tt := range tests {
		if got, response := ClassifyResponse([]byte(tt.b)); got != tt.want || response != tt.response {
			t.Errorf("%s: ClassifyResponse(%q) = %d, %q, want %d, %q", tt.name, tt.b, got, response, tt.want, tt.response)
		}
	}
}

func TestReadResponseStopsOnceClassified(t *testing.T) {
	long := string(FatalError("57P03", strings.Repeat("x", maxResponseSize-100)))
	endless := strings.Repeat("v\x00\x00\x00\x04", maxResponseSize)
	tests := []struct{ name, b, want string }{
		{"an error in pieces", long + "more", long},
		{"a password asked for", "Rest", "R"},
		{"the end", long[:100], long[:100]},
	}
	for _, tt := range tests {
		got, err := ReadResponse(iotest.OneByteReader(strings.NewReader(tt.b)))
		if string(got) != tt.want || (err != nil && !errors.Is(err, io.EOF)) {
			t.Errorf("%s: ReadResponse = %d bytes, %v, want %d", tt.name, len(got), err, len(tt.want))
		}
	}
	if got, err := ReadResponse(strings.NewReader(endless)); err != nil || len(got) > 2*maxResponseSize {
		t.Errorf("ReadResponse of an endless one = %d bytes, %v", len(got), err)
	}
}

func FuzzReadPacket(f *testing.F) {
	f.Add([]byte(startup(protocol3, userPacket) + "rest"))
	f.Add([]byte(startup(sslRequest, "")))
	f.Add([]byte("\x00\x00\x00\x04\x00\x00\x00\x00"))
	f.Add([]byte("\x16\x03"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		got, err := ReadPacket(iotest.OneByteReader(r))
		if !bytes.HasPrefix(b, got) || len(b)-r.Len() != len(got) {
			t.Errorf("ReadPacket(%q) = %q, having read %d bytes", b, got, len(b)-r.Len())
		}
		if IsCancelRequest(got) && ClassifyPacket(got) != UnknownPacket {
			t.Errorf("the cancel request %q could be sent twice", got)
		}
		if k := ClassifyPacket(got); err != nil && (k == PlainStartup || k == EncryptionRequest) {
			t.Errorf("ReadPacket(%q) = %q of kind %d, and %v", b, got, k, err)
		}
	})
}

func FuzzRequestsCleartextPassword(f *testing.F) {
	const request = "R\x00\x00\x00\x08\x00\x00\x00\x03"
	f.Add([]byte(request[:5]), []byte(request[5:]))
	f.Add([]byte(request+"more"), []byte{})
	f.Fuzz(func(t *testing.T, first, rest []byte) {
		all := string(first) + string(rest)
		want := len(first) > 0 && len(all) >= len(request) && all[0] == 'R' && all[5:9] == request[5:]
		if got := RequestsCleartextPassword(bytes.NewReader(rest), first); got != want {
			t.Errorf("RequestsCleartextPassword(%q, %q) = %t, want %t", rest, first, got, want)
		}
	})
}

func FuzzClassifyResponse(f *testing.F) {
	f.Add(FatalError("57P03", "the database system is starting up"))
	f.Add([]byte("v\x00\x00\x00\x04E\x00\x00\x00\x05\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, _ := ClassifyResponse(b)
		// Further bytes don't change a classification.
		if again, _ := ClassifyResponse(append(bytes.Clone(b), "more"...)); v != ResponseIncomplete && again != v {
			t.Errorf("ClassifyResponse(%q) = %d, and with more %d", b, v, again)
		}
		if got, _ := ReadResponse(iotest.OneByteReader(bytes.NewReader(b))); !bytes.HasPrefix(b, got) {
			t.Errorf("ReadResponse(%q) = %q", b, got)
		}
	})
}
