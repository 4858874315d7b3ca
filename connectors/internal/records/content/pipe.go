package content

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
)

// Pipe is the feed of a pipe, with decryption and decompression if needed. It waits in poll(2) and not in read(2).
// So it can be stopped without changing the flags of a standard input that other processes share.
type Pipe struct {
	file      *os.File
	packing   Packing
	decoder   compress.Reader
	bytesRead int64
	IsText    bool // refuse Parquet and Avro

	wake, woken *os.File // closing wake ends a wait
}

func NewPipe(f *os.File, packed Packing) (*Pipe, error) {
	p := &Pipe{file: f, packing: packed}
	var err error
	p.woken, p.wake, err = os.Pipe()
	return p, err
}

func (p *Pipe) Read(b []byte) (int, error) {
	if p.packing.IsPlain() {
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
type rawPipe struct{ *Pipe }

func (p rawPipe) Read(b []byte) (int, error) { return p.readRaw(b) }

func (p *Pipe) readRaw(b []byte) (int, error) {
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

		if p.bytesRead == 0 && p.packing.Keys == nil {
			if err := crypt.CheckPlain(p.file.Name(), b[:min(n, crypt.HeadBytes)]); err != nil {
				return 0, err
			}

			if err := RefuseTyped(p.file.Name(), b[:n]); err != nil && p.IsText {
				return 0, err
			}
		}

		p.bytesRead += int64(n)
		return n, nil
	}
}

func (p *Pipe) decodeError(err error) error {
	if p.packing.isFinal(err) {
		return fmt.Errorf("%s: %w", p.file.Name(), err)
	}

	what := fmt.Errorf("%s: invalid %s data near byte %d: %w", p.file.Name(), p.packing, p.bytesRead, err)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		what = fmt.Errorf("%s: the %s data is cut off at byte %d", p.file.Name(), p.packing, p.bytesRead)
	}

	return &connectors.Error{Class: connectors.ClassData, Err: what, Hint: "the records before it were read"}
}

func (*Pipe) hasMore() (bool, error) { return false, nil }

func (*Pipe) BytesLeft() int64 { return -1 }

func (p *Pipe) Stop() { _ = p.wake.Close() }

func (p *Pipe) Close() {
	_ = p.woken.Close()
	if p.decoder != nil {
		_ = p.decoder.Close()
	}
}
