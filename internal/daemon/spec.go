package daemon

import (
	"io"
	"os"

	"stolon/internal/cluster"
)

// ReadSpec reads the text of a spec. It stops once the text is too large for cluster.ParseSpecInput.
func ReadSpec(r io.Reader) ([]byte, error) {
	return io.ReadAll(io.LimitReader(r, cluster.MaxSpecBytes+1))
}

// ReadSpecFile is like ReadSpec for the file at path.
func ReadSpecFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return ReadSpec(file)
}
