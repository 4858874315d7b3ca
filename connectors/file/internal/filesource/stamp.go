package filesource

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

var _ idle.Source[connectors.Partition] = (*Source)(nil)

// Stamp implements idle.Source. It leaves out the device, whose number differs between nodes and restarts.
func (s *Source) Stamp(p connectors.Partition) (string, error) {
	if s.IsPipe || s.isNested || IsJoined(p) {
		return "", nil
	}

	name, err := s.FilePath(p)
	if err != nil {
		return "", err
	}

	stamp, err := stampFile(name)
	if err != nil || !fileconfig.TakesFiles(s.Config) {
		return stamp, err
	}

	// The order matters, since a file moves from its name to the aside directory.
	aside, err := stampFile(asideDirectory(name))
	if aside == idle.Gone {
		return stamp, nil
	}

	return stamp + "+" + aside, err
}

func stampFile(name string) (string, error) {
	var info unix.Stat_t
	switch err := unix.Stat(name, &info); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ENAMETOOLONG):
		return idle.Gone, nil
	case err != nil:
		return "", fmt.Errorf("file source: stat %s: %w", name, err)
	}

	// Each listing stamps all sleepers, which is too often for fmt.
	stamp := strconv.AppendUint(make([]byte, 0, 72), info.Ino, 16)
	for _, number := range [...]int64{info.Size, info.Mtim.Nano(), info.Ctim.Nano()} {
		stamp = strconv.AppendInt(append(stamp, ':'), number, 16)
	}

	return string(stamp), nil
}
