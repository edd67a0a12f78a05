package pgwal

import (
	"os"
	"sync"
	"time"
)

// settleTime exceeds the granularity of file systems' timestamps. A directory that was modified more recently may
// change again and keep its modification time.
const settleTime = 2 * time.Second

// A Cache keeps what was derived from the names in pg_wal and in archive_status, until one of them changes. The keeper
// needs those names several times a second, and an idle instance may have thousands. The zero value is empty. A Cache
// is safe for concurrent use.
type Cache[T any] struct {
	mu      sync.Mutex
	version [2]os.FileInfo // of both directories before value was derived; zero if there is no value
	value   T
}

// Get returns the result of derive for the present names in d. The caller must not modify it. An error is not kept.
func (c *Cache[T]) Get(d Dir, derive func() (T, error)) (T, error) {
	var version [2]os.FileInfo
	for i, path := range []string{string(d), d.StatusDir()} {
		info, err := os.Stat(path)
		if err != nil || time.Since(info.ModTime()) < settleTime {
			return derive()
		}
		version[i] = info
	}

	c.mu.Lock()
	cached, value := c.version, c.value
	c.mu.Unlock()
	if isUnchanged(cached[0], version[0]) && isUnchanged(cached[1], version[1]) {
		return value, nil
	}

	value, err := derive()
	if err == nil {
		c.mu.Lock()
		c.version, c.value = version, value
		c.mu.Unlock()
	}
	return value, err
}

func isUnchanged(before, now os.FileInfo) bool {
	return before != nil && os.SameFile(before, now) && before.ModTime().Equal(now.ModTime())
}
