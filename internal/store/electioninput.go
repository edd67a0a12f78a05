package store

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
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

// SaveElectionInput replaces the input of the last election of that kind. It is stored compressed, because each read
// of the State includes it.
func (c *Candidate) SaveElectionInput(ctx context.Context, kind ElectionKind, document []byte) error {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write(document)
	if err := errors.Join(err, w.Close()); err != nil {
		return fmt.Errorf("compress the input of the election: %w", err)
	}
	return c.write(ctx, c.client.keys.put(ExtElections+string(kind), compressed.Bytes()))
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
