package demo

import "syscall"

// nodeAttributes keeps Ctrl-C away from a node, and has the kernel kill it with its parent.
func nodeAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

func isContinued(status syscall.WaitStatus) bool { return status.Continued() }
