package content

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// maxLookahead is how much content a stream reads before anybody asks for it, if the budget
	// allows that. Otherwise it is minLookahead.
	maxLookahead = 512 << 10
	minLookahead = 64 << 10
	// chunkBytes is the most that a stream reads from its feed at a time.
	chunkBytes = 64 << 10
)

// Feed supplies the bytes of a stream. One goroutine uses it, but any may call BytesLeft and stop.
type Feed interface {
	// Read ends with io.EOF, with an error that wraps errTorn, or with a permanent error.
	io.Reader
	// hasMore reports whether there is more after the end that Read has reached. If so, Read
	// continues.
	hasMore() (bool, error)
	// BytesLeft returns how many bytes are unread, or -1 if that is unknown.
	BytesLeft() int64
	// Stop ends the current Read and all later ones.
	Stop()
	// Close releases the resources of the feed after its last use.
	Close()
}

// Stream is content that can be read only once and in order, from a decompressor or a pipe. Its own
// goroutine fills a window ahead of the readers. The window begins at the released offset, so that
// readers can go back to their position. It ends a bounded number of bytes after the last request.
type Stream struct {
	feed      Feed
	isPipe    bool  // deliver what has arrived, without waiting for more
	maxWindow int64 // bytes of the window

	budget    *message.Budget
	lease     message.Lease // for lookahead; only fillWindow uses these two
	lookahead int

	mu             sync.Mutex
	changed        wait.Signal // something below has changed
	buffer         []byte
	start, end     int   // the window is buffer[start:end]
	oversizedReads int   // how often in a row the buffer was much too large
	offset         int64 // of the window in the content
	linesBefore    int64 // line feeds before the window
	released       int64 // nobody needs content before this offset
	wanted         int64 // a reader waits for content up to this offset
	err            error // why nothing follows the window; nil while it grows
	requests       int   // how often readers asked for more at the end
	answers        int   // how many of these requests were answered
	mustShrink     bool
	closed         bool
	done           chan struct{} // closed when fillWindow returns
}

func NewStream(f Feed, live bool, budget *message.Budget, maxRecord int64) *Stream {
	s := &Stream{feed: f, isPipe: live, maxWindow: 2*maxRecord + 4<<20, budget: budget, done: make(chan struct{})}
	go s.fillWindow()
	return s
}

// fillWindow reads the feed until the stream is closed or broken.
func (s *Stream) fillWindow() {
	defer close(s.done)
	defer panics.Recover(func(bug error) { _ = s.addBytes(0, bug) })
	for {
		space := s.awaitSpace()
		if space == nil {
			return
		}

		n, err := s.feed.Read(space)
		err = s.addBytes(n, err)
		for err != nil {
			if soft := errors.Is(err, io.EOF) || errors.Is(err, format.ErrTorn); !soft || s.isPipe || !s.awaitRequest() {
				return
			}

			more, merr := s.feed.hasMore()
			if merr != nil {
				err = merr
			}

			s.answerRequests(more, merr)
			if more && merr == nil {
				break
			}
		}
	}
}

// awaitSpace waits until the window may grow, and returns the space for the next read. After close
// it returns nil.
func (s *Stream) awaitSpace() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		if s.closed {
			return nil
		}

		if s.wanted == 0 {
			s.awaitChange() // read nothing before the first request
			continue
		}

		if s.lookahead = max(s.lookahead, minLookahead); s.lookahead < maxLookahead && !s.mustShrink {
			if l, ok := s.budget.TryReadAhead(maxLookahead); ok {
				s.lease, s.lookahead = l, maxLookahead
			}
		}

		s.dropReleased()
		s.shrinkIfAsked()
		end := s.offset + int64(s.end-s.start)
		if end < s.wanted || end < s.released || s.end-s.start < s.lookahead {
			break
		}

		s.awaitChange()
	}

	if len(s.buffer)-s.end < chunkBytes {
		switch {
		case s.start < chunkBytes || s.end-s.start > len(s.buffer)/2:
			s.resizeBuffer()
		case s.oversizedReads > 0 && s.isOversized():
			s.resizeBuffer()
		default:
			if s.oversizedReads = 0; s.isOversized() {
				s.oversizedReads = 1 // the next record may be as large as the last one was
			}

			s.end = copy(s.buffer, s.buffer[s.start:s.end])
			s.start = 0
		}
	}

	return s.buffer[s.end : s.end+chunkBytes]
}

// Shrink implements Reader. Only fillWindow may move the buffer, since it fills it without the lock.
func (s *Stream) Shrink() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mustShrink = true
	s.changed.Notify()
}

// shrinkIfAsked does the work of Shrink. The caller holds mu.
func (s *Stream) shrinkIfAsked() {
	if !s.mustShrink {
		return
	}

	s.lease.Release()
	if s.lookahead = min(s.lookahead, minLookahead); s.isOversized() {
		s.resizeBuffer()
	}
}

// resizeBuffer moves the window to a new buffer with spare space. The caller holds mu.
func (s *Stream) resizeBuffer() {
	buf := make([]byte, (s.end-s.start)*3/2+s.lookahead+chunkBytes)
	s.end = copy(buf, s.buffer[s.start:s.end])
	s.buffer, s.start, s.oversizedReads = buf, 0, 0
}

// isOversized reports whether the buffer is much larger than the window, because it once held a
// large record. The caller holds mu.
func (s *Stream) isOversized() bool {
	return len(s.buffer) > MaxIdleBuffer+2*(s.end-s.start+s.lookahead+chunkBytes)
}

// dropReleased removes released content from the window. The caller holds mu.
func (s *Stream) dropReleased() {
	n := int(min(s.released-s.offset, int64(s.end-s.start)))
	if n <= 0 {
		return
	}

	s.linesBefore += int64(bytes.Count(s.buffer[s.start:s.start+n], []byte{'\n'}))
	s.offset += int64(n)
	s.start += n
}

// addBytes adds n bytes to the window. It returns the error that ends the content, if any.
func (s *Stream) addBytes(n int, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end += n
	s.err = err
	if err == nil && int64(s.end-s.start) > s.maxWindow {
		s.err = &connectors.Error{
			Class: connectors.ClassData,
			Err:   fmt.Errorf("the record at byte %d of the content has more than %d bytes, the limit for compressed files and pipes", s.released, s.maxWindow),
			Hint:  "check the separator and the delimiter, or raise max_record_bytes",
		}
	}

	s.changed.Notify()
	return s.err
}

// awaitRequest waits until a reader asks for more. After close it returns false.
func (s *Stream) awaitRequest() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lease.Release()
	s.lookahead = 0
	if s.dropReleased(); s.isOversized() {
		s.resizeBuffer()
	}

	for s.requests == s.answers && !s.closed {
		s.awaitChange()
		s.dropReleased()
		s.shrinkIfAsked()
	}

	return !s.closed
}

func (s *Stream) answerRequests(more bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers = s.requests
	switch {
	case err != nil:
		s.err = err
	case more:
		s.err = nil
	}

	s.changed.Notify()
}

// awaitChange releases mu until something changes.
func (s *Stream) awaitChange() {
	c := s.changed.Changed()
	s.mu.Unlock()
	<-c
	s.mu.Lock()
}

// ReadAt implements content. It returns all content before an error of the feed. Readers get the
// error itself from EndError.
func (s *Stream) ReadAt(ctx context.Context, p []byte, offset int64) (int, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if offset < s.offset {
		return 0, false, fmt.Errorf("byte %d of the content was already released", offset)
	}

	s.mustShrink = false
	want := offset + int64(len(p))
	if s.isPipe {
		want = offset + 1
	}

	asked := 0
	for {
		have := int64(s.end-s.start) - (offset - s.offset)
		n := max(0, min(have, int64(len(p))))
		settled := s.err != nil && (s.isPipe || asked > 0 && s.answers >= asked || !s.canContinue())
		if n == int64(len(p)) || s.isPipe && n > 0 || settled {
			if n > 0 {
				from := s.start + int(offset-s.offset)
				copy(p, s.buffer[from:from+int(n)])
			}

			return int(n), n < int64(len(p)) && settled, nil
		}

		switch {
		case s.closed:
			return 0, false, context.Canceled
		case s.err != nil && asked == 0:
			s.requests++
			asked = s.requests
			s.changed.Notify()
		case s.err == nil && want > s.wanted:
			s.wanted = want
			s.changed.Notify()
		}

		c := s.changed.Changed()
		s.mu.Unlock()
		select {
		case <-c:
		case <-ctx.Done():
			s.mu.Lock()
			return 0, false, ctx.Err()
		}

		s.mu.Lock()
	}
}

// canContinue reports whether more bytes may follow the end. The caller holds mu.
func (s *Stream) canContinue() bool {
	return errors.Is(s.err, io.EOF) || errors.Is(s.err, format.ErrTorn)
}

func (s *Stream) KnownSize() (int64, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offset + int64(s.end-s.start), s.err != nil, nil
}

func (s *Stream) CountLines(offset int64) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := max(0, min(int(offset-s.offset), s.end-s.start))
	return s.linesBefore + int64(bytes.Count(s.buffer[s.start:s.start+n], []byte{'\n'})), nil
}

func (s *Stream) BytesLeft(int64) int64 { return s.feed.BytesLeft() }

func (s *Stream) Release(offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if offset > s.released {
		s.released = offset
		s.changed.Notify()
	}
}

func (s *Stream) EndError(final bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil || errors.Is(s.err, io.EOF) || errors.Is(s.err, format.ErrTorn) && !final && !s.isPipe {
		return nil
	}

	return s.err
}

func (s *Stream) Close() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}

	s.closed = true
	s.changed.Notify()
	s.mu.Unlock()
	s.feed.Stop()
	<-s.done
	s.feed.Close()
	s.lease.Release()
}

// BufferBytes returns how much memory the stream holds.
func (s *Stream) BufferBytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()

	return cap(s.buffer)
}
