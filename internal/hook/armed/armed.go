// Package armed makes the points of the package hook obey the environment. No release links it.
package armed

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/internal/hook"
)

// Environment variables of a test build:
//
//	MQB_HOOK      point[@n]=action, separated by commas. n is the pass at which the
//	              action runs (default 1). Actions: kill (SIGKILL), stop (SIGSTOP),
//	              hang (the goroutine blocks forever, even if its context ends)
//	MQB_HOOK_DIR  a directory for orders to running processes. The first process that
//	              passes a point removes the file point=kill or point=stop, and acts
//	MQB_HOOK_FILE a file that gets the line "point pid" before the action, so that
//	              a test can wait for it
//	MQB_HOOK_OFF  names of guards to disable, separated by commas (gate)
//	MQB_FAULTS    a directory. A file with the name of a device and the content hang
//	              or full injects that fault while the file exists
var state = struct {
	sync.Mutex
	armed map[string]action
	seen  map[string]int
	off   map[string]bool
}{armed: map[string]action{}, seen: map[string]int{}, off: map[string]bool{}}

type action struct {
	pass   int
	signal syscall.Signal
	hang   bool
}

type hooks struct{}

func init() {
	hook.Armed = hooks{}

	for _, s := range strings.Split(os.Getenv("MQB_HOOK"), ",") {
		point, verb, ok := strings.Cut(s, "=")
		if !ok {
			continue
		}

		h := action{pass: 1, signal: syscall.SIGKILL}
		switch verb {
		case "stop":
			h.signal = syscall.SIGSTOP
		case "hang":
			h.hang = true
		}

		if p, n, ok := strings.Cut(point, "@"); ok {
			point = p
			h.pass, _ = strconv.Atoi(n)
		}

		state.armed[point] = h
	}

	for _, s := range strings.Split(os.Getenv("MQB_HOOK_OFF"), ",") {
		if s != "" {
			state.off[s] = true
		}
	}
}

// At runs the action for this point, if this is the chosen pass.
func (hooks) At(point string) {
	state.Lock()
	h, armed := state.armed[point]
	state.seen[point]++
	fire := armed && state.seen[point] == h.pass
	state.Unlock()
	if !fire {
		h, fire = takeOrder(point)
	}

	if !fire {
		return
	}

	if path := os.Getenv("MQB_HOOK_FILE"); path != "" {
		if f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644); err == nil {
			_, _ = f.WriteString(point + " " + strconv.Itoa(os.Getpid()) + "\n")
			_ = f.Close()
		}
	}

	if h.hang {
		select {}
	}

	// Signal this thread. If another thread took the signal, this one could continue
	// beyond the point before the process stops.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = syscall.Tgkill(os.Getpid(), syscall.Gettid(), h.signal)
}

var orderDir = os.Getenv("MQB_HOOK_DIR")

// takeOrder removes an order for this point. Of several processes, only one succeeds.
func takeOrder(point string) (h action, found bool) {
	switch {
	case orderDir == "":
		return action{}, false
	case os.Remove(filepath.Join(orderDir, point+"=stop")) == nil:
		return action{signal: syscall.SIGSTOP}, true
	case os.Remove(filepath.Join(orderDir, point+"=kill")) == nil:
		return action{signal: syscall.SIGKILL}, true
	}

	return action{}, false
}

// Disabled reports whether MQB_HOOK_OFF names this guard.
func (hooks) Disabled(guard string) bool { return gateDisabled || state.off[guard] }

var faultDir = os.Getenv("MQB_FAULTS")

// Fault returns the error that a test injects for the device. With the fault hang, it
// blocks.
func (hooks) Fault(device string) error {
	for faultDir != "" {
		fault, _ := os.ReadFile(filepath.Join(faultDir, device)) // no file, no fault
		switch string(fault) {
		case "hang":
			time.Sleep(10 * time.Millisecond)
		case "full":
			return syscall.ENOSPC
		default:
			return nil
		}
	}

	return nil
}
