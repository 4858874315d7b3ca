package cli

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	// ProgressAfter is when the first progress line is shown. Short runs need none.
	ProgressAfter = 2 * time.Second
	// ProgressTerminal is how often a terminal's line is replaced.
	ProgressTerminal = 200 * time.Millisecond
	// ProgressLines is how often a line is added to a log.
	ProgressLines = 10 * time.Second
)

// Screen writes to standard error and keeps a progress line at the end. Other output, such
// as logs and warnings, goes above that line. Safe for concurrent use.
type Screen struct {
	Terminal bool

	mu   sync.Mutex
	Out  io.Writer
	line string // the current progress line; "" if there is none
}

// NewScreen wraps the writer for messages.
func NewScreen(w io.Writer) *Screen {
	if m, ok := w.(SafeWriter); ok {
		w = m.Writer // the screen itself writes control sequences
	}

	return &Screen{Out: w, Terminal: IsTerminal(w)}
}

const (
	// ClearLine moves to the start of the line and clears it.
	ClearLine = "\r\x1b[K"
	// CutLine turns off wrapping for a line, because only one terminal row can be cleared.
	CutLine = "\x1b[?7l%s\x1b[?7h"
)

// Write implements io.Writer.
func (s *Screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.line == "" {
		return SafeWriter{s.Out}.Write(p)
	}

	fmt.Fprint(s.Out, ClearLine)
	n, err := SafeWriter{s.Out}.Write(p)
	if strings.HasSuffix(string(p), "\n") {
		fmt.Fprintf(s.Out, CutLine, s.line)
	}

	return n, err
}

// ShowLine replaces the progress line; "" removes it. If the output is not a terminal, each
// line is appended.
func (s *Screen) ShowLine(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.Terminal && line != "":
		fmt.Fprintln(s.Out, line)
	case s.Terminal && (line != "" || s.line != ""):
		s.line = line
		fmt.Fprintf(s.Out, ClearLine+CutLine, line)
	}
}
