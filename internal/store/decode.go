package store

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"stolon/internal/cluster"
)

// ErrUndecodable reports cluster data that is not valid JSON of its type, for example because it was truncated.
var ErrUndecodable = errors.New("decode cluster data")

// Encode returns the JSON of v. It panics if v can't be encoded, which is impossible for a value that
// this package has decoded.
func Encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("store: encode: " + err.Error())
	}
	return b
}

// decodeJSON decodes a value. If that fails, it returns the zero value of T with the error.
func decodeJSON[T any](value []byte) (T, error) {
	var v T
	if err := cluster.Unmarshal(value, &v); err != nil {
		return *new(T), err
	}
	return v, nil
}

// DecodeClusterData decodes stored cluster data. It checks the format, but doesn't validate the content. For JSON null
// it returns nil and no error.
func DecodeClusterData(value []byte) (*cluster.ClusterData, error) {
	var cd *cluster.ClusterData
	if err := cluster.Unmarshal(value, &cd); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUndecodable, err)
	}
	if cd == nil {
		return nil, nil
	}
	if cd.FormatVersion != cluster.FormatVersion {
		return nil, &cluster.FormatError{Version: cd.FormatVersion}
	}

	// Every process dereferences each entry of these maps, so a null would crash them all.
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if cd.Keepers[uid] == nil {
			return nil, fmt.Errorf("%w: keeper %q is null", ErrUndecodable, uid)
		}
	}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		if cd.DBs[uid] == nil {
			return nil, fmt.Errorf("%w: db %q is null", ErrUndecodable, uid)
		}
	}
	return cd, nil
}

// validatedData is decoded cluster data with the result of its validation.
type validatedData struct {
	data     *cluster.ClusterData
	unusable error // why it can't be decoded or is invalid
}

func decodeAndValidate(value []byte) (validatedData, error) {
	data, err := DecodeClusterData(value)
	if data == nil {
		return validatedData{unusable: err}, err
	}
	return validatedData{data: data, unusable: data.Validate()}, nil
}

// A decodeCache holds the last decoded value of each key, because the goroutines of a process read the same values
// repeatedly. The zero value is ready for use.
type decodeCache struct {
	mu      sync.Mutex
	entries map[string]cacheEntry
}

type cacheEntry struct {
	value   []byte
	decoded any
	err     error
}

// decodeCached returns the result of decode, which it calls only if the key's value has changed. The result is shared
// and must not be modified.
func decodeCached[T any](c *decodeCache, key string, value []byte, decode func([]byte) (T, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	entry, ok := c.entries[key]
	if !ok || !bytes.Equal(entry.value, value) {
		entry.value = value
		entry.decoded, entry.err = decode(value)
		if c.entries == nil {
			c.entries = map[string]cacheEntry{}
		}
		c.entries[key] = entry
	}
	return entry.decoded.(T), entry.err
}

// trim empties the cache if it has more entries than the store has keys, which means that some are obsolete.
func (c *decodeCache) trim(keys int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.entries) > keys {
		clear(c.entries)
	}
}
