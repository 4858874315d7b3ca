//go:build !linux

package demo

import "syscall"

// nodeAttributes keeps Ctrl-C away from a node. A running node exits when its input ends. A frozen one
// gets SIGHUP and SIGCONT from the kernel, because the death of its parent orphans its process group.
func nodeAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// isContinued doesn't use status.Continued, which takes SIGSTOP for SIGCONT on macOS.
func isContinued(status syscall.WaitStatus) bool {
	return status&0x7f == 0x7f && syscall.Signal(status>>8&0xff) == syscall.SIGCONT
}
