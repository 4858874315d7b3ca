package demo

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	frameInterval = 100 * time.Millisecond

	// These switch to the alternate screen, without a cursor and without wrapping, and back.
	enterScreen, leaveScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l", "\x1b[?7h\x1b[?25h\x1b[?1049l"
	clearScreen              = "\x1b[2J"
)

// windowSize returns zeros if w is not a terminal.
func windowSize(w io.Writer) (rows, columns int) {
	if f, ok := w.(*os.File); ok {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			return int(size.Row), int(size.Col)
		}
	}

	return 0, 0
}

// show shows the board on out until the returned function is called. The last picture stays in the terminal.
func (b *board) show(out io.Writer) (end func()) {
	if rows, columns := windowSize(out); rows < minRows || columns < minColumns || os.Getenv("TERM") == "dumb" {
		b.lines = out
		return func() {}
	}

	s := &screen{out: out, painter: painter{hasColor: os.Getenv("NO_COLOR") == ""}}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		fmt.Fprint(out, enterScreen)
		for range wait.Poll(ctx, frameInterval) {
			s.draw(b.snapshot())
		}
	}()

	return func() {
		cancel()
		<-done

		last := b.snapshot()
		last.invitation = nil
		fmt.Fprint(out, leaveScreen, strings.Join(s.painter.picture(&last, max(s.rows, minRows)-1), "\n"), "\n")
	}
}

// screen is a terminal with the picture.
type screen struct {
	out           io.Writer
	painter       painter
	rows, columns int
	shown         []string
}

// draw writes only the lines that have changed, so that people can select and copy the others.
func (s *screen) draw(v view) {
	var frame strings.Builder
	rows, columns := windowSize(s.out)
	lines := s.painter.picture(&v, rows-1)
	if rows != s.rows || columns != s.columns || len(lines) != len(s.shown) {
		s.rows, s.columns, s.shown = rows, columns, make([]string, len(lines))
		frame.WriteString(clearScreen)
	}

	for i, line := range lines[:min(len(lines), rows)] {
		if line != s.shown[i] {
			fmt.Fprintf(&frame, "\x1b[%d;1H%s\x1b[K", i+1, line)
		}
	}

	s.shown = lines
	_, _ = io.WriteString(s.out, frame.String())
}
