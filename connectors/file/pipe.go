package file

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/internal/crypt"
)

// isPipe reports whether a path names something that can be read only once: standard input, or an
// existing named pipe.
func isPipe(path string) bool {
	if isStdin(path) {
		return true
	}

	st, err := os.Stat(path)
	return err == nil && st.Mode()&os.ModeNamedPipe != 0
}

func isStdin(path string) bool { return path == "-" || filepath.Clean(path) == "/dev/stdin" }

// openPipe opens a pipe without waiting for a writer. A named pipe ends with its last writer. To
// follow it across writers, we open it for writing too, so that it always has one. Standard input
// is duplicated, so that closing it doesn't close that of the process.
func openPipe(rules *access.Rules, path string, follow bool) (*os.File, error) {
	if !isStdin(path) {
		mode := os.O_RDONLY
		if follow {
			mode = os.O_RDWR
		}

		f, err := rules.OpenFile(path, mode|unix.O_NONBLOCK, 0)
		switch {
		case follow && errors.Is(err, fs.ErrPermission):
			return nil, connectors.Permanent(fmt.Errorf("file source: %w", err),
				"to follow a named pipe, mqb also opens it for writing: give its user that permission, or set exit_on_empty")
		case err != nil:
			return nil, classifyError(fmt.Errorf("file source: %w", err))
		}

		return f, nil
	}

	fd, err := unix.FcntlInt(os.Stdin.Fd(), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("file source: standard input: %w", err), "check that it is open")
	}

	return os.NewFile(uintptr(fd), "standard input"), nil
}

// pipe is the feed of a pipe, with decryption and decompression if needed. It waits in poll(2) and not in read(2).
// So it can be stopped without changing the flags of a standard input that other processes share.
type pipe struct {
	file      *os.File
	packing   packing
	decoder   codec.Reader
	bytesRead int64
	isText    bool // refuse Parquet and Avro

	wake, woken *os.File // closing wake ends a wait
}

func newPipe(f *os.File, packed packing) (*pipe, error) {
	p := &pipe{file: f, packing: packed}
	var err error
	p.woken, p.wake, err = os.Pipe()
	return p, err
}

func (p *pipe) Read(b []byte) (int, error) {
	if p.packing.isPlain() {
		return p.readRaw(b)
	}

	if p.decoder == nil {
		z, err := p.packing.newReader(rawPipe{p})
		if err != nil {
			return 0, p.decodeError(err)
		}

		p.decoder = z
	}

	n, err := p.decoder.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = p.decodeError(err)
	}

	return n, err
}

// rawPipe reads the bytes of a pipe as they are.
type rawPipe struct{ *pipe }

func (p rawPipe) Read(b []byte) (int, error) { return p.readRaw(b) }

func (p *pipe) readRaw(b []byte) (int, error) {
	for {
		fds := []unix.PollFd{{Fd: int32(p.file.Fd()), Events: unix.POLLIN}, {Fd: int32(p.woken.Fd()), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, -1); err != nil {
			if errors.Is(err, unix.EINTR) {
				continue
			}

			return 0, fmt.Errorf("poll: %w", err)
		}

		if fds[1].Revents != 0 {
			return 0, os.ErrClosed
		}

		n, err := unix.Read(int(p.file.Fd()), b)
		switch {
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.EAGAIN):
			continue
		case err != nil:
			return 0, err
		case n == 0:
			return 0, io.EOF
		}

		if p.bytesRead == 0 && p.packing.keys == nil {
			if err := crypt.CheckPlain(p.file.Name(), b[:min(n, crypt.HeadBytes)]); err != nil {
				return 0, err
			}

			if err := refuseTyped(p.file.Name(), b[:n]); err != nil && p.isText {
				return 0, err
			}
		}

		p.bytesRead += int64(n)
		return n, nil
	}
}

func (p *pipe) decodeError(err error) error {
	if p.packing.isFinal(err) {
		return fmt.Errorf("%s: %w", p.file.Name(), err)
	}

	what := fmt.Errorf("%s: invalid %s data near byte %d: %w", p.file.Name(), p.packing, p.bytesRead, err)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		what = fmt.Errorf("%s: the %s data is cut off at byte %d", p.file.Name(), p.packing, p.bytesRead)
	}

	return &connectors.Error{Class: connectors.ClassData, Err: what, Hint: "the records before it were read"}
}

func (*pipe) hasMore() (bool, error) { return false, nil }
func (*pipe) bytesLeft() int64       { return -1 }
func (p *pipe) stop()                { _ = p.wake.Close() }

func (p *pipe) close() {
	_ = p.woken.Close()
	if p.decoder != nil {
		_ = p.decoder.Close()
	}
}
