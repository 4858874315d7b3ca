// Package freeze suspends a process: it keeps its memory and its connections, but does nothing. This
// is the failure that fencing protects against.
package freeze

import (
	"errors"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"
)

// Process stops a child of this process (SIGSTOP) and returns when all its threads
// have stopped. On a busy machine, the child could otherwise still answer a request after the signal.
// It returns an error if the process exits instead.
func Process(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return fmt.Errorf("freeze process %d: %w", pid, err)
	}

	for {
		// Don't reap the process if it has exited: its owner waits for it.
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WSTOPPED|unix.WNOWAIT, nil)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return fmt.Errorf("freeze process %d: %w", pid, err)
		default:
			return nil
		}
	}
}
