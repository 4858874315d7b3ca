package file

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
)

// headBytes is how much of the beginning of a file belongs to its identity. It is enough to tell a
// rewritten file from one that grew.
const headBytes = 4 << 10

// identity names a file: "v1:<device>:<inode>:<head length>:<head hash>". On shared storage the
// device is "-", because each node has its own number for it.
type identity struct {
	dev, inode string
	headLen    int64
	headHash   string
}

func (id identity) String() string {
	return fmt.Sprintf("v1:%s:%s:%d:%s", id.dev, id.inode, id.headLen, id.headHash)
}

func parseIdentity(s string) (id identity, err error) {
	f := strings.Split(s, ":")
	if len(f) != 5 || f[0] != "v1" {
		return id, fmt.Errorf("%w: source identity %q is not that of a file", checkpoint.ErrForeign, s)
	}

	id.dev, id.inode, id.headHash = f[1], f[2], f[4]
	if _, err := fmt.Sscanf(f[3], "%d", &id.headLen); err != nil || id.headLen < 0 || id.headLen > headBytes {
		return id, fmt.Errorf("%w: source identity %q is not that of a file", checkpoint.ErrForeign, s)
	}

	return id, nil
}

// readIdentity reads the identity of an open file. Its head covers at most n bytes.
func readIdentity(f *os.File, shared bool, n int64) (identity, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return identity{}, fmt.Errorf("stat %s: %w", f.Name(), err)
	}

	id := identity{dev: fmt.Sprint(st.Dev), inode: fmt.Sprint(st.Ino)}
	if shared {
		id.dev = "-"
	}

	head := make([]byte, n)
	k, err := f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return identity{}, fmt.Errorf("read %s: %w", f.Name(), err)
	}

	id.headLen, id.headHash = int64(k), hashOf(head[:k])
	return id, nil
}

// errRewritten means that the file was emptied, and perhaps filled again. errReplaced means that
// the file was read to its end, and that its path now leads to another one. If a rotation caused
// this, rotatedLog continues.
var (
	errRewritten = errors.New("truncated or rewritten")
	errReplaced  = errors.New("replaced by another file")
)

// verifyIdentity checks that f is the recorded file: it has the same inode and begins with the same
// bytes. Otherwise it returns ErrGap.
func verifyIdentity(f *os.File, recorded identity, shared bool) error {
	now, err := readIdentity(f, shared, recorded.headLen)
	if err != nil {
		return err
	}

	switch {
	case now.inode != recorded.inode, now.dev != recorded.dev && now.dev != "-" && recorded.dev != "-":
		return gapError(fmt.Errorf("%s is not the file that was read so far (inode %s:%s, now %s:%s)",
			f.Name(), recorded.dev, recorded.inode, now.dev, now.inode))
	case now.headLen < recorded.headLen:
		return gapError(fmt.Errorf("%s was %w: it has %d bytes, fewer than its first %d that were seen before", f.Name(), errRewritten, now.headLen, recorded.headLen))
	case now.headHash != recorded.headHash:
		return gapError(fmt.Errorf("%s was %w: its first %d bytes have changed", f.Name(), errRewritten, recorded.headLen))
	}

	return nil
}

// checkHead returns an error if the file was emptied since it was opened, even if it was filled
// again. Without an error, everything read before the call is from the original file. checkHead
// also extends the identity while the file has less than headBytes.
func (r *reader) checkHead() error {
	if r.isPipe || r.isObject {
		return nil
	}

	n, err := r.file.ReadAt(r.head.buffer[:], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return r.wrapError("read", err)
	}

	head := r.head.buffer[:n]
	if !bytes.HasPrefix(head, r.head.bytes) {
		return gapError(fmt.Errorf("%s was %w: its first %d bytes have changed; the position is record %d at byte %d", r.file.Name(), errRewritten, len(r.head.bytes), r.position.Record, r.position.Offset))
	}

	if n > len(r.head.bytes) {
		r.head.bytes = append(r.head.bytes, head[len(r.head.bytes):]...)
		r.head.identity.headLen, r.head.identity.headHash = int64(n), hashOf(head)
		r.head.text = r.head.identity.String()
	}

	return nil
}

// checkPath returns an error if the path now leads to another file. We have read the old one to its
// end, and its position means nothing in the new one.
func (r *reader) checkPath() error {
	there, err := os.Stat(r.file.Name())
	if err != nil {
		return nil // deleted: the open file has all records
	}

	ours, err := r.file.Stat()
	if err != nil {
		return r.wrapError("stat", err)
	}

	if !os.SameFile(ours, there) {
		return gapError(fmt.Errorf("%s was %w, of which nothing has been read; the old one was read to its end (record %d, byte %d)", r.file.Name(), errReplaced, r.position.Record, r.position.Offset))
	}

	return nil
}

func gapError(err error) error {
	return &connectors.Error{
		Class: connectors.ClassGap,
		Err:   fmt.Errorf("%w: %w", connectors.ErrGap, err),
		Hint: "put the original file back, or give the new one another name, or reset the position of this partition " +
			"to accept that records are missing",
	}
}
