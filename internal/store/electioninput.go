package store

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
)

// ElectionKind is the change of master that an election was a part of.
type ElectionKind string

// The kinds of elections.
const (
	FailoverElection   ElectionKind = "failover"
	SwitchoverElection ElectionKind = "switchover"
)

// ElectionKinds returns all kinds.
func ElectionKinds() []ElectionKind { return []ElectionKind{FailoverElection, SwitchoverElection} }

// maxElectionInput limits the size of a decompressed input, in bytes.
const maxElectionInput = 16 << 20

// An ElectionInput is everything on which an election was decided, for a bug report.
type ElectionInput struct {
	Kind ElectionKind
	JSON []byte // without secrets
}

// compressed returns the JSON in the gzip format. It is stored that way because each read of the State includes it.
func (in *ElectionInput) compressed() []byte {
	var b bytes.Buffer // accepts every write
	w := gzip.NewWriter(&b)
	_, _ = w.Write(in.JSON)
	_ = w.Close()
	return b.Bytes()
}

// ElectionInput returns the input of the last election of that kind, or nil if there is none.
func (st *State) ElectionInput(kind ElectionKind) ([]byte, error) {
	pair := st.pair(st.keys.ExtKey(ExtElections + string(kind)))
	if pair.Key == "" {
		return nil, nil
	}

	compressed, err := decodeJSON[[]byte](pair.Value)
	if err != nil {
		return nil, fmt.Errorf("decode %s: %w", pair.Key, err)
	}
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, fmt.Errorf("decode %s: %w", pair.Key, err)
	}
	return io.ReadAll(io.LimitReader(r, maxElectionInput))
}
