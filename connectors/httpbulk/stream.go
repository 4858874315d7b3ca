package httpbulk

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/mqbridge/mqb/internal/lib/limit"
)

// stream is an answer with a record in each line, or with server-sent events.
type stream struct {
	body     io.Closer
	in       *bufio.Reader
	isEvents bool

	line  []byte
	event record // what has arrived of the next event
}

func newStream(body io.ReadCloser, isEvents bool) *stream {
	return &stream{body: body, in: bufio.NewReaderSize(body, 64<<10), isEvents: isEvents}
}

// next implements records. It reads one line, so that it doesn't block after isReady.
func (s *stream) next() (record, error) {
	if err := s.readLine(); err != nil {
		return record{}, err
	}

	line := bytes.TrimRight(bytes.TrimPrefix(s.line, []byte(byteOrderMark)), "\r\n")
	if !s.isEvents {
		return record{payload: bytes.TrimSpace(line)}, nil
	}

	if len(line) == 0 {
		event := s.event
		event.payload, s.event = bytes.TrimSuffix(event.payload, []byte("\n")), record{id: event.id}

		return event, nil
	}

	name, value, _ := bytes.Cut(line, []byte(":"))
	switch value = bytes.TrimPrefix(value, []byte(" ")); string(name) {
	case "data":
		s.event.payload = append(append(s.event.payload, value...), '\n')
	case "id":
		s.event.id = string(value)
	case "event":
		s.event.name = string(value)
	}

	return record{}, nil
}

// readLine returns a last line without a line end only if the answer is complete.
func (s *stream) readLine() error {
	for s.line = s.line[:0]; len(s.line)+len(s.event.payload) <= maxAnswerBytes; {
		chunk, err := s.in.ReadSlice('\n')
		if s.line = append(s.line, chunk...); errors.Is(err, io.EOF) && len(s.line) > 0 {
			return nil
		}

		if !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}

	return &limit.Error{Bytes: maxAnswerBytes}
}

func (s *stream) isReady() bool {
	buffered, _ := s.in.Peek(s.in.Buffered())
	return bytes.IndexByte(buffered, '\n') >= 0
}

func (s *stream) close() { _ = s.body.Close() }
