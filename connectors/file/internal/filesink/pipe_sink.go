package filesink

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// sharedStream is what the writers of one sink share. They take turns, and write one header.
type sharedStream struct {
	turn    chan struct{}
	encoder *format.Encoder
	packer  crypt.Packer // nil without compression and encryption
}

// streamWriter writes to standard output or a pipe. It cannot know whether a record was read.
type streamWriter struct {
	claim    connectors.Claim
	identity message.Identity
	path     string
	shared   *sharedStream
	file     *os.File
	buffer   []byte

	once sync.Once
	quit chan struct{}
}

func (s *sink) openStream(ctx context.Context, claim connectors.Claim, spec *route.Spec) (connectors.Writer, error) {
	sh, err := s.shareStream(claim)
	if err != nil {
		return nil, err
	}

	w := &streamWriter{claim: claim, identity: claim.Identity(), path: s.cfg.Path, shared: sh, quit: make(chan struct{})}
	if w.file, err = s.openPipe(ctx, claim, spec); err != nil {
		return nil, err
	}

	return w, nil
}

// openPipe opens a pipe, after waiting for a reader.
func (s *sink) openPipe(ctx context.Context, claim connectors.Claim, spec *route.Spec) (*os.File, error) {
	if spec.RequiredDelivery.Compare(route.AtMostOnce) > 0 && spec.RequiredDelivery != "" {
		return nil, connectors.Permanent(fmt.Errorf("file sink: %s cannot give required_delivery %s: it is a pipe or a device", s.cfg.Path, spec.RequiredDelivery), "write to a file")
	}

	if disk.IsStdout(s.cfg.Path) {
		return os.Stdout, nil
	}

	for {
		pipe, err := s.spec.Access.OpenFile(s.cfg.Path, os.O_WRONLY|unix.O_NONBLOCK, 0)
		if err == nil {
			return pipe, nil
		}

		if !errors.Is(err, unix.ENXIO) {
			return nil, disk.ClassifyError(fmt.Errorf("file sink: route %s partition %s: open: %w", claim.Route, claim.Partition.ID, err))
		}

		if err := wait.Sleep(ctx, lockPoll); err != nil {
			return nil, fmt.Errorf("file sink: %s: nobody reads the pipe: %w", s.cfg.Path, err)
		}
	}
}

// shareStream returns what the writers share. The first call creates it.
func (s *sink) shareStream(claim connectors.Claim) (*sharedStream, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shared != nil {
		return s.shared, nil
	}

	sh := &sharedStream{turn: make(chan struct{}, 1)}
	var err error
	if sh.encoder, err = format.NewEncoder(s.content, claim); err != nil {
		return nil, err
	}

	if sh.packer, err = crypt.NewPacker(s.keys, s.codec, crypt.File); err != nil {
		return nil, err
	}

	s.shared = sh
	return sh, nil
}

// Write implements connectors.PlainWriter.
func (w *streamWriter) Write(ctx context.Context, b *message.Batch, i, j int) error {
	if i >= j {
		return ctx.Err()
	}

	select {
	case <-w.quit:
		return os.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	case w.shared.turn <- struct{}{}:
	}

	defer func() { <-w.shared.turn }()
	if err := w.claim.Gate(); err != nil {
		return fmt.Errorf("file sink: %s: %w", w.path, err)
	}

	var refused *connectors.RowsError
	block := w.shared.encoder.FramedBlock(b, i, j)
	if block == nil {
		w.shared.encoder.SetIdentity(w.identity)
		w.buffer, refused = w.shared.encoder.Append(w.buffer[:0], b, i, j)
		block = w.buffer
	}

	if err := w.writeMember(block); err != nil {
		return fmt.Errorf("file sink: route %s partition %s: write to %s: %w", w.claim.Route, w.claim.Partition.ID, w.path, err)
	}

	if refused != nil {
		return refused
	}

	return nil
}

// writeMember writes p. A packer makes it one member, so that each Write is complete.
func (w *streamWriter) writeMember(p []byte) error {
	if w.shared.packer == nil || len(p) == 0 {
		_, err := w.file.Write(p)
		return err
	}

	if err := w.shared.packer.Add(w.file, p); err != nil {
		w.shared.packer.DiscardMember()
		return err
	}

	return w.shared.packer.EndMember(w.file)
}

// Close implements connectors.Writer. Standard output stays open for others.
func (w *streamWriter) Close() error {
	var err error
	w.once.Do(func() {
		close(w.quit)
		if w.file != os.Stdout {
			err = w.file.Close()
		}
	})
	return err
}
