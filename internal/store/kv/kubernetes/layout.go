package kubernetes

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	_ "embed" // for the dictionary
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Annotations of 0.17.
const (
	clusterDataAnnotation = "stolon-clusterdata"
	lockAnnotation        = "control-plane.alpha.kubernetes.io/leader"
	statusAnnotation      = "stolon-status" // of a pod
)

// clusterDataName is the name of the key whose value is in clusterDataAnnotation. A name is a
// key without the cluster's prefix.
const clusterDataName = "clusterdata"

// Prefixes of the fields in the ConfigMap's data. A stamp is the resourceVersion that the
// ConfigMap had before a patch; the patch copies it.
const (
	recordPrefix = "key."   // and an escaped name: a record
	stampPrefix  = "rev."   // and an escaped name: the stamp of the last put
	leasePrefix  = "lease." // and a lease ID: the stamp of the last renewal
)

// object has the fields of a ConfigMap or a pod that this package reads.
type object struct {
	Metadata struct {
		Name              string
		CreationTimestamp time.Time
		UID               string // "" if the object doesn't exist
		ResourceVersion   string
		Labels            map[string]string
		Annotations       map[string]string
		ManagedFields     []struct{}
	}
	Data   map[string]string
	Status struct{ Phase string }
}

// version returns the resourceVersion, 0 if the object doesn't exist. Those of one resource
// type are increasing integers.
func (o *object) version() int64 {
	v, _ := strconv.ParseInt(o.Metadata.ResourceVersion, 10, 64)
	return v
}

// escape returns name in the characters that the field names of a ConfigMap may have. A slash
// becomes a dot, and any other special byte a hyphen with two hexadecimal digits.
func escape(name string) string {
	var b strings.Builder
	for _, c := range []byte(name) {
		switch {
		case c == '/':
			b.WriteByte('.')
		case c == '_', '0' <= c && c <= '9', 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z':
			b.WriteByte(c)
		default:
			fmt.Fprintf(&b, "-%02x", c)
		}
	}
	return b.String()
}

// unescape is the inverse of escape. It reports false if escape can't have returned field.
func unescape(field string) (string, bool) {
	name, err := url.PathUnescape(strings.NewReplacer(".", "/", "-", "%").Replace(field))
	return name, err == nil && escape(name) == field
}

const (
	// compressAbove is the length above which a value is compressed. Each write stores the
	// whole ConfigMap and sends it to every process.
	compressAbove = 256
	// maxValue bounds a decompressed value.
	maxValue = 16 << 20
	// compressed is the encoding of a compressed value: DEFLATE with dictionary, then base64.
	compressed = "deflate1"
)

// dictionary has text that is common in infos and in the history. It halves their compressed
// size. It is part of the stored format and must never change; another one needs another encoding.
//
//go:embed dictionary.txt
var dictionary string

// A record is the stored form of a key: one line of attributes in the syntax of a URL query,
// then the value.
type record struct {
	value []byte
	lease string // ID; "" for none
	// digest takes the place of the value for the cluster data. It shows whether another
	// writer, which leaves the stamp as it is, has changed the annotation.
	digest string
}

func (r record) encode() string {
	attributes := url.Values{}
	if r.lease != "" {
		attributes.Set("lease", r.lease)
	}
	if r.digest != "" {
		attributes.Set("sha256", r.digest)
	}
	payload := string(r.value)
	if len(r.value) > compressAbove || !utf8.Valid(r.value) {
		attributes.Set("encoding", compressed)
		var buffer bytes.Buffer
		z, _ := flate.NewWriterDict(&buffer, flate.BestCompression, []byte(dictionary)) // the level is valid
		_, _ = z.Write(r.value)                                                         // writes to a buffer don't fail
		_ = z.Close()
		payload = base64.StdEncoding.EncodeToString(buffer.Bytes())
	}
	return attributes.Encode() + "\n" + payload
}

// decodeRecord is the inverse of encode. The value of a damaged record is its whole text, which
// the reader of the key then reports as undecodable.
func decodeRecord(text string) record {
	header, payload, found := strings.Cut(text, "\n")
	attributes, err := url.ParseQuery(header)
	if !found || err != nil {
		return record{value: []byte(text)}
	}
	r := record{value: []byte(payload), lease: attributes.Get("lease"), digest: attributes.Get("sha256")}
	if attributes.Get("encoding") != compressed {
		return r
	}

	z := flate.NewReaderDict(base64.NewDecoder(base64.StdEncoding, strings.NewReader(payload)), []byte(dictionary))
	if r.value, err = io.ReadAll(io.LimitReader(z, maxValue)); err != nil {
		r.value = []byte(text)
	}
	return r
}

func digestOf(value []byte) string {
	sum := sha256.Sum256(value)
	return fmt.Sprintf("%x", sum[:12])
}

// legacyLockTTL is how long a lock record of 0.17 is valid after its last change.
const legacyLockTTL = 15 * time.Second

// A lockRecord is the value of lockAnnotation: client-go's leader election record, as 0.17
// reads and writes it, and the holder's session, which 0.17 ignores and never writes.
type lockRecord struct {
	Holder       string `json:"holderIdentity"` // "" if the lock is free
	LeaseSeconds int    `json:"leaseDurationSeconds"`
	AcquireTime  string `json:"acquireTime"`
	RenewTime    string `json:"renewTime"`
	Transitions  int    `json:"leaderTransitions"`
	Session      string `json:"session,omitempty"` // a lease ID
}

// decodeLock returns the lock record in an annotation. One that is missing or damaged is a
// free lock: 0.17 can't renew a damaged record either.
func decodeLock(annotation string) lockRecord {
	var r lockRecord
	if json.Unmarshal([]byte(annotation), &r) != nil {
		return lockRecord{}
	}
	return r
}

// legacy reports whether a sentinel of 0.17 holds the lock.
func (r lockRecord) legacy() bool { return r.Holder != "" && r.Session == "" }

// lockTime returns the time in the format of a lock record. Nothing is decided on it.
func lockTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
