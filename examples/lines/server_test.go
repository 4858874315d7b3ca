package lines_test

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const token = "open-sesame"

// server keeps its log in memory.
type server struct {
	address string

	mu    sync.Mutex
	lines [][]byte
}

func startServer(t *testing.T) *server {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })

	s := &server{address: listener.Addr().String()}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go s.serve(conn)
		}
	}()

	return s
}

func (s *server) serve(conn net.Conn) {
	defer conn.Close()
	requests := bufio.NewScanner(conn)
	requests.Scan()
	login, isReader := strings.CutPrefix(requests.Text(), "read ")
	if login != token {
		fmt.Fprintln(conn, "unknown token")
		return
	}

	fmt.Fprintln(conn, "ok")
	for requests.Scan() {
		if isReader {
			fmt.Fprintln(conn, s.lookUp(requests.Text()))
		} else {
			s.add(requests.Bytes())
			fmt.Fprintln(conn, "ok")
		}
	}
}

func (s *server) lookUp(number string) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch n, _ := strconv.Atoi(number); {
	case n == len(s.lines):
		return "end"
	case n > len(s.lines):
		return "gone"
	default:
		return "line " + string(s.lines[n])
	}
}

func (s *server) add(line []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = append(s.lines, slices.Clone(line))
}

func (s *server) truncate(_ *testing.T, keep int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = s.lines[:keep]
}

func (s *server) rows(*testing.T) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.lines)
}
