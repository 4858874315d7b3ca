package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
)

// HeadBytes is how much of the beginning of a file belongs to its identity. It is enough to tell a
// rewritten file from one that grew.
const HeadBytes = 4 << 10

// Identity names a file: "v1:<device>:<inode>:<head length>:<head hash>". On shared storage the
// device is "-", because each node has its own number for it.
type Identity struct {
	dev, inode string
	HeadLen    int64
	HeadHash   string
	// Zeros is where the text begins if the whole head is zero bytes, or 0. All files of a log may have
	// such a head, if its program doesn't append. As text, it follows the head's length, as in 4096+8000.
	Zeros int64
}

func (id Identity) String() string {
	if id.Zeros > 0 {
		return fmt.Sprintf("v1:%s:%s:%d+%d:%s", id.dev, id.inode, id.HeadLen, id.Zeros, id.HeadHash)
	}

	return fmt.Sprintf("v1:%s:%s:%d:%s", id.dev, id.inode, id.HeadLen, id.HeadHash)
}

// MarshalText implements encoding.TextMarshaler.
func (id Identity) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *Identity) UnmarshalText(text []byte) (err error) {
	*id, err = ParseIdentity(string(text))
	return err
}

// HasInodeOf reports whether both name the same inode, whatever it holds.
func (id Identity) HasInodeOf(other Identity) bool {
	return id.inode == other.inode && (id.dev == other.dev || id.dev == "-" || other.dev == "-")
}

// ParseIdentity ignores other text after the number of the head's length, as all releases do.
func ParseIdentity(s string) (id Identity, err error) {
	f := strings.Split(s, ":")
	if len(f) != 5 || f[0] != "v1" {
		return id, fmt.Errorf("%w: source identity %q is not that of a file", checkpoint.ErrForeign, s)
	}

	id.dev, id.inode, id.HeadHash = f[1], f[2], f[4]
	if _, err := fmt.Sscanf(f[3], "%d", &id.HeadLen); err != nil || id.HeadLen < 0 || id.HeadLen > HeadBytes {
		return id, fmt.Errorf("%w: source identity %q is not that of a file", checkpoint.ErrForeign, s)
	}

	if _, zeros, hasZeros := strings.Cut(f[3], "+"); hasZeros {
		if _, err := fmt.Sscanf(zeros, "%d", &id.Zeros); err != nil || id.Zeros < 0 {
			return id, fmt.Errorf("%w: source identity %q is not that of a file", checkpoint.ErrForeign, s)
		}
	}

	return id, nil
}

// ReadIdentity reads the identity of an open file. Its head covers at most n bytes.
func ReadIdentity(f *os.File, shared bool, n int64) (Identity, error) {
	id, err := ReadHead(f, shared, n)
	if err == nil && id.HeadHash == zeroHead {
		id.Zeros, err = findText(f)
	}

	return id, err
}

var zeroHead = disk.HashOf(make([]byte, HeadBytes))

// findText returns the offset of the first byte that is not zero, or 0 if there is none.
func findText(f content.File) (offset int64, _ error) {
	if seeker, ok := f.(io.Seeker); ok {
		offset, _ = seeker.Seek(0, unix.SEEK_DATA) // it only saves time
	}

	buffer := sumBuffers.Get().(*[64 << 10]byte)
	defer sumBuffers.Put(buffer)

	for {
		n, err := f.ReadAt(buffer[:], offset)
		switch text := bytes.TrimLeft(buffer[:n], "\x00"); {
		case len(text) > 0:
			return offset + int64(n-len(text)), nil
		case errors.Is(err, io.EOF):
			return 0, nil
		case err != nil:
			return 0, fmt.Errorf("read %s: %w", f.Name(), err)
		}

		offset += int64(n)
	}
}

// checkText returns an error if a file that begins with zero bytes was emptied again.
func (id Identity) checkText(f content.File) error {
	if id.Zeros == 0 {
		return nil
	}

	var first [1]byte
	if _, err := f.ReadAt(first[:], id.Zeros); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s: %w", f.Name(), err)
	}

	if first[0] == 0 {
		return disk.GapError(fmt.Errorf("%s was %w: the text that began at byte %d has gone", f.Name(), ErrRewritten, id.Zeros))
	}

	return nil
}

// ReadHead is ReadIdentity without the search for the end of zero bytes.
func ReadHead(f *os.File, shared bool, n int64) (Identity, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return Identity{}, fmt.Errorf("stat %s: %w", f.Name(), err)
	}

	id := Identity{dev: fmt.Sprint(st.Dev), inode: fmt.Sprint(st.Ino)}
	if shared {
		id.dev = "-"
	}

	head := make([]byte, n)
	k, err := f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return Identity{}, fmt.Errorf("read %s: %w", f.Name(), err)
	}

	id.HeadLen, id.HeadHash = int64(k), disk.HashOf(head[:k])
	return id, nil
}

// ErrRewritten means that the file was emptied, and perhaps filled again. ErrReplaced means that
// the file was read to its end, and that its path now leads to another one. If a rotation caused
// this, RotatedLog continues.
var (
	ErrRewritten = errors.New("truncated or rewritten")
	ErrReplaced  = errors.New("replaced by another file")
)

// VerifyIdentity checks that f is the recorded file: it has the same inode and begins with the same
// bytes. Otherwise it returns ErrGap.
func VerifyIdentity(f *os.File, recorded Identity, shared bool) error {
	now, err := ReadHead(f, shared, recorded.HeadLen)
	if err != nil {
		return err
	}

	switch {
	case !now.HasInodeOf(recorded):
		return disk.GapError(fmt.Errorf("%s is not the file that was read so far (inode %s:%s, now %s:%s)",
			f.Name(), recorded.dev, recorded.inode, now.dev, now.inode))
	case now.HeadLen < recorded.HeadLen:
		return disk.GapError(fmt.Errorf("%s was %w: it has %d bytes, fewer than its first %d that were seen before", f.Name(), ErrRewritten, now.HeadLen, recorded.HeadLen))
	case now.HeadHash != recorded.HeadHash:
		return disk.GapError(fmt.Errorf("%s was %w: its first %d bytes have changed", f.Name(), ErrRewritten, recorded.HeadLen))
	}

	return recorded.checkText(f)
}

// checkHead returns an error if the file was emptied since it was opened, even if it was filled
// again. Without an error, everything read before the call is from the original file. checkHead
// also extends the identity while the file has less than HeadBytes.
func (r *Reader) checkHead() error {
	if r.isPipe || r.isObject {
		return nil
	}

	n, err := r.file.ReadAt(r.head.buffer[:], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return r.wrapError("read", err)
	}

	head := r.head.buffer[:n]
	if !bytes.HasPrefix(head, r.head.bytes) {
		return disk.GapError(fmt.Errorf("%s was %w: its first %d bytes have changed; the position is record %d at byte %d", r.file.Name(), ErrRewritten, len(r.head.bytes), r.position.Record, r.position.Offset))
	}

	if n > len(r.head.bytes) {
		r.head.bytes = append(r.head.bytes, head[len(r.head.bytes):]...)
		r.head.identity.HeadLen, r.head.identity.HeadHash = int64(n), disk.HashOf(head)
		r.head.text = r.head.identity.String()
	}

	if id := &r.head.identity; id.Zeros == 0 && id.HeadHash == zeroHead {
		if id.Zeros, err = findText(r.file); err != nil {
			return r.wrapError("read", err)
		}

		r.head.text = id.String()
	}

	return r.head.identity.checkText(r.file)
}

// checkPath returns an error if the path now leads to another file. We have read the old one to its
// end, and its position means nothing in the new one.
func (r *Reader) checkPath() error {
	there, err := os.Stat(r.file.Name())
	if err != nil {
		return nil // deleted: the open file has all records
	}

	ours, err := r.file.Stat()
	if err != nil {
		return r.wrapError("stat", err)
	}

	if !os.SameFile(ours, there) {
		return disk.GapError(fmt.Errorf("%s was %w, of which nothing has been read; the old one was read to its end (record %d, byte %d)", r.file.Name(), ErrReplaced, r.position.Record, r.position.Offset))
	}

	return nil
}
