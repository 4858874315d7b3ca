package filesource

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// sealedBytes is how much of the end of a file its seal covers.
const sealedBytes = 1 << 20

// seal is the state of a file at one time. In a drop folder, the next file of a name often gets the same inode
// and begins with the same bytes, so records.Identity can't tell them apart.
type seal struct {
	size              int64
	modified, changed int64
	born              int64  // 0 if the file system doesn't say
	tail              uint64 // a hash of the sealedBytes before size
}

const sealFormat = "%d:%d:%d:%d:%x"

func (s seal) String() string {
	return fmt.Sprintf(sealFormat, s.size, s.modified, s.changed, s.born, s.tail)
}

// readSeal returns the seal of f. It reads nothing if the file hasn't changed since known.
func readSeal(f *os.File, known seal) (now seal, err error) {
	var info unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &info); err != nil {
		return now, fmt.Errorf("file source: stat %s: %w", f.Name(), err)
	}

	now = known
	if now.size, now.modified, now.changed = info.Size, info.Mtim.Nano(), info.Ctim.Nano(); now != known {
		now.born = birthTime(f)
		now.tail, err = hashTail(f, now.size)
	}

	return now, err
}

func hashTail(f *os.File, size int64) (uint64, error) {
	hash, length := xxh3.New(), min(size, sealedBytes)
	if _, err := io.CopyBuffer(hash, io.NewSectionReader(f, size-length, length), make([]byte, min(length+1, 32<<10))); err != nil {
		return 0, disk.ClassifyError(fmt.Errorf("file source: %w", err))
	}

	return hash.Sum64(), nil
}

// continues reports whether f, which has the seal s, still has the content that it had at an earlier one.
func (s seal) continues(f *os.File, earlier seal) (bool, error) {
	switch {
	case s.size < earlier.size, s.born != earlier.born && s.born != 0 && earlier.born != 0:
		return false, nil
	case s.size == earlier.size:
		return s.tail == earlier.tail, nil
	}

	tail, err := hashTail(f, earlier.size)
	return tail == earlier.tail, err
}

// isOwnFile reports whether f is the file of the position. If the route used to leave its files in place, that has proof instead of a seal.
func (r *takingReader) isOwnFile(f *os.File) (bool, error) {
	at, err := parseLogPosition(r.claim.Record)
	if err == nil && r.at.Seal == "" && at.Log.Born != 0 && at.Log.Born == birthTime(f) && r.source.isSame(f, at.id) {
		if isOwn, err := r.source.hasText(r.life, f, at.trace()); isOwn || err != nil {
			return isOwn, err
		}
	}

	return isFileOf(f, r.at, f.Name() != r.name)
}

// isFileOf reports whether f is the file of a position. If that file was read to its end, it may have been taken
// away without a commit. Then only its times tell it from an equal file that was sent again, and doubt is a gap.
func isFileOf(f *os.File, at records.Position, isAside bool) (bool, error) {
	id, err := records.ParseIdentity(at.File)
	if err != nil {
		return false, err
	}

	// The number of the device may change with a restart. That must not make an old file a new one.
	if err := records.VerifyIdentity(f, id, true); errors.Is(err, connectors.ErrGap) {
		return false, nil
	} else if err != nil {
		return false, err
	}

	switch {
	case at.Seal == "" && at.AtEnd: // of an older release, or of a route that left its files in place
		return false, doubtError(f)
	case at.Seal == "":
		return true, nil
	}

	var then seal
	if _, err := fmt.Sscanf(at.Seal, sealFormat, &then.size, &then.modified, &then.changed, &then.born, &then.tail); err != nil {
		return false, connectors.Permanent(fmt.Errorf("file source: seal %q of a position: %w", at.Seal, err), "")
	}

	now, err := readSeal(f, seal{})
	if err != nil {
		return false, err
	}

	isSame, err := now.continues(f, then)
	switch hasGrown := now.size > then.size; {
	case !isSame || err != nil || !at.AtEnd:
		return isSame, err
	case !hasGrown && now.modified != then.modified:
		return false, nil
	case isAside, now.changed == then.changed, hasGrown && now.born != 0 && then.born != 0:
		return true, nil
	}

	return false, doubtError(f)
}

// doubtError is the gap at a file that may have been loaded. A copy has another inode, so it is clearly a new file.
func doubtError(f *os.File) error {
	return &connectors.Error{
		Class: connectors.ClassGap,
		Err:   fmt.Errorf("%w: cannot tell whether %s is the file that was loaded last, or a new one that begins like it", connectors.ErrGap, f.Name()),
		Hint:  remedy.FileMayBeLoaded(),
	}
}
