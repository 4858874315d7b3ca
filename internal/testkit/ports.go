package testkit

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
)

// ports keeps the reservations of FreePort until the test binary ends.
var ports struct {
	mu   sync.Mutex
	next int
	held []io.Closer
}

const firstPort, portCount = 18000, 12000

// FreePort reserves a loopback port until this test binary ends, so that a server can restart on
// it. The ports are below the range that Linux uses for outgoing connections.
func FreePort(t testing.TB) int {
	t.Helper()
	port, err := ReservePort()
	if err != nil {
		t.Fatalf("testkit: %v", err)
	}

	return port
}

// ReservePort is FreePort without a test.
func ReservePort() (int, error) {
	ports.mu.Lock()
	defer ports.mu.Unlock()
	if ports.next == 0 {
		h := fnv.New32a()
		fmt.Fprint(h, os.Getpid())
		ports.next = 1 + int(h.Sum32()%portCount)
	}

	for range portCount {
		port := firstPort + ports.next%portCount
		ports.next++
		f, err := Reserve(fmt.Sprintf("port-%d", port))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}

		if err != nil {
			return 0, err
		}

		if !canBind(port) {
			_ = f.Close()
			continue
		}

		ports.held = append(ports.held, f)
		return port, nil
	}

	return 0, errors.New("no free port")
}

// canBind doesn't listen. A process that another goroutine starts has a copy of the socket until its exec, and
// a listening copy would keep the port from the caller.
func canBind(port int) bool {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}

	defer func() { _ = syscall.Close(socket) }()

	return syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) == nil &&
		syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}) == nil
}

// Reserve takes a name that only one process of the machine can have, or fails with EADDRINUSE. It is
// an abstract socket, so it leaves no file, and the kernel releases it if the process dies.
func Reserve(name string) (io.Closer, error) {
	return net.Listen("unix", "@mqb-test-"+name)
}
