package cli

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// ReadKeys calls pressed for each key on a terminal, without waiting for the end of a
// line. restore resets the terminal. If in is not a terminal, ReadKeys does nothing.
func ReadKeys(in *os.File, pressed func(byte)) (restore func()) {
	fd := int(in.Fd())
	before, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return func() {}
	}

	raw := *before
	raw.Lflag &^= unix.ICANON | unix.ECHO
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 1, 0
	if unix.IoctlSetTermios(fd, unix.TCSETS, &raw) != nil {
		return func() {}
	}

	go func() { // ends with the process, since a terminal read cannot be canceled
		var b [1]byte
		for {
			if _, err := in.Read(b[:]); err != nil {
				return
			}

			pressed(b[0])
		}
	}()
	return func() { _ = unix.IoctlSetTermios(fd, unix.TCSETS, before) }
}

// WindowSize returns the size of a terminal, or zeros if w is not a terminal.
func WindowSize(w io.Writer) (rows, cols int) {
	f, ok := w.(*os.File)
	if !ok {
		return 0, 0
	}

	s, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}

	return int(s.Row), int(s.Col)
}
