package store

import (
	"bytes"
	"sync"

	"stolon/internal/cluster"
)

// A decoder decodes stored values, and remembers the last one of each key: the parts
// of a process read the same ones, again and again. What it returns is shared, so
// callers must not change it. The zero value is ready for use.
type decoder struct {
	mu   sync.Mutex
	last map[string]decoded
}

// decoded is what a value was found to be.
type decoded struct {
	value []byte
	is    any
	err   error
}

// decodeChanged returns what f makes of the value, and calls f only if the key had another
// value when it was last asked for.
func (d *decoder) decodeChanged(key string, value []byte, f func([]byte) (any, error)) (any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	last, ok := d.last[key]
	if !ok || !bytes.Equal(last.value, value) {
		last.value = value
		last.is, last.err = f(value)
		if d.last == nil {
			d.last = map[string]decoded{}
		}
		d.last[key] = last
	}
	return last.is, last.err
}

// bound forgets everything when there are more values than keys in the store: most
// of them are gone.
func (d *decoder) bound(keys int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.last) > keys {
		clear(d.last)
	}
}

// checked is cluster data, and why they can't be worked with.
type checked struct {
	data     *cluster.ClusterData
	unusable error
}

func (c *Client) check(value []byte) (checked, error) {
	is, err := c.decoder.decodeChanged(c.ClusterDataKey(), value, func(value []byte) (any, error) {
		data, err := DecodeClusterData(value)
		if data == nil || err != nil {
			return checked{unusable: err}, err
		}
		return checked{data, data.Validate()}, nil
	})
	return is.(checked), err
}

// Usable returns the cluster data of their stored form, or why no process can work with
// them (ClusterData.Check). JSON null is no cluster data: nil, nil. They are shared
// with others who asked, so callers must not change them.
func (c *Client) Usable(value []byte) (*cluster.ClusterData, error) {
	is, _ := c.check(value)
	if is.unusable != nil {
		return nil, is.unusable
	}
	return is.data, nil
}
