package auth

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	adminSecret = "correct-horse-battery"
	readSecret  = "staple-of-prometheus"
)

func parseTokens(t *testing.T, text string) []*Token {
	t.Helper()
	tokens, err := ParseTokens([]byte(text))
	if err != nil {
		t.Fatal(err)
	}

	return tokens
}

func replaceFile(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	next := path + ".next"
	if err := errors.Join(os.WriteFile(next, []byte(text), mode), os.Chmod(next, mode), os.Rename(next, path)); err != nil {
		t.Fatal(err)
	}
}

func TestTokenFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		text string
		mode os.FileMode
		says string // "" if accepted
	}{
		"one token":         {adminSecret + "\n", 0o600, ""},
		"for a group":       {adminSecret, 0o640, ""},
		"roles and remarks": {"# ours\n\n" + adminSecret + "\nread prometheus " + readSecret + "\n", 0o600, ""},
		"world-readable":    {adminSecret, 0o644, "chmod o-rwx"},
		"world-writable":    {adminSecret, 0o602, "chmod o-rwx"},
		"empty":             {" \n", 0o600, "no token"},
		"short":             {"s3cret", 0o600, "line 1: a token must have 16"},
		"unknown role":      {adminSecret + "\nroot me " + readSecret, 0o600, "line 2: unknown role"},
		"role without name": {"read " + readSecret, 0o600, "ROLE NAME TOKEN"},
		"not ASCII":         {adminSecret + "ü", 0o600, "ASCII"},
		"large":             {strings.Repeat("#", maxFileBytes+1), 0o600, "larger than"},
	} {
		path := filepath.Join(t.TempDir(), "token")
		replaceFile(t, path, c.text, c.mode)
		tokens, err := ReadTokens(path)
		switch {
		case c.says == "" && (err != nil || tokens[0].Role != Admin):
			t.Errorf("%s: %v %v", name, tokens, err)
		case c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)):
			t.Errorf("%s: %v", name, err)
		case err != nil && (strings.Contains(err.Error(), adminSecret) || strings.Contains(err.Error(), readSecret)):
			t.Errorf("%s: the error shows the token: %v", name, err)
		}
	}
}

// startServer echoes what clients send, and reports the token that each connection has proven.
func startServer(t *testing.T, tokens func() []*Token) (address string, proven chan *Token) {
	t.Helper()
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	l := NewListener(Limit(raw), tokens, func(net.Addr, error) {})
	t.Cleanup(func() { _ = l.Close() })
	proven = make(chan *Token, 16)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}

			go func() {
				defer c.Close()
				b := make([]byte, 1)
				if _, err := io.ReadFull(c, b); err != nil {
					return
				}

				state, _ := TLSState(c)
				token := FindProven(tokens(), state)
				if token != nil {
					Trust(c)
				}

				proven <- token
				_, _ = c.Write(b)
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return raw.Addr().String(), proven
}

func exchangeByte(c net.Conn) error {
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := c.Write([]byte("x")); err != nil {
		return err
	}

	_, err := io.ReadFull(c, make([]byte, 1))
	return err
}

func TestBothEndsProveTheToken(t *testing.T) {
	t.Parallel()
	known := parseTokens(t, adminSecret+"\nread prometheus "+readSecret)
	address, proven := startServer(t, func() []*Token { return known })

	// If the first token was already replaced on the server, the client uses the second one.
	c, err := Dial(t.Context(), address, parseTokens(t, "read gone not-known-to-the-server\nread prometheus "+readSecret))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := exchangeByte(c); err != nil {
		t.Fatal(err)
	}

	if got := <-proven; got != known[1] || got.Role != Read {
		t.Errorf("proven: %v", got)
	}

	if _, err := Dial(t.Context(), address, parseTokens(t, "a-token-of-somebody-else")); !errors.Is(err, ErrUnproven) {
		t.Errorf("an unknown token: %v", err)
	}

	plain, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	if err := exchangeByte(plain); err != nil {
		t.Fatal(err)
	}

	if got := <-proven; got != nil {
		t.Errorf("a client without a token has proven %v", got)
	}
}

// Hazard: while a node is down, another user listens at its address, and the next client
// sends its token there.
func TestAnImpostorLearnsNothing(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	var heard bytes.Buffer
	done := make(chan struct{})
	go func() {
		defer close(done)
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		first := make([]byte, 4096)
		n, _ := c.Read(first)
		heard.Write(first[:n])
		_, _ = c.Write([]byte("HTTP/1.1 401 Unauthorized\r\n\r\n"))
		rest, _ := io.ReadAll(c)
		heard.Write(rest)
	}()

	if _, err := Dial(t.Context(), l.Addr().String(), parseTokens(t, adminSecret)); !errors.Is(err, ErrUnproven) {
		t.Errorf("got %v", err)
	}

	<-done
	if heard.Len() == 0 || strings.Contains(heard.String(), adminSecret) {
		t.Errorf("the impostor heard %q", heard.String())
	}
}

// Hazard: while a node is down, the owner of a read token listens at its address. An admin's
// mqbctl accepts that token and sends a route with passwords.
func TestTheOwnerOfALesserTokenDoesNotPassForANode(t *testing.T) {
	t.Parallel()
	file := parseTokens(t, adminSecret+"\nread prometheus "+readSecret)
	address, _ := startServer(t, func() []*Token { return file[1:] })
	if _, err := Dial(t.Context(), address, file); !errors.Is(err, ErrUnproven) {
		t.Errorf("got %v", err)
	}
}

func TestARemovedTokenEndsItsConnections(t *testing.T) {
	t.Parallel()
	var tokens atomic.Pointer[[]*Token]
	both := parseTokens(t, adminSecret+"\nadmin next a-token-that-replaces-it")
	tokens.Store(&both)
	address, _ := startServer(t, func() []*Token { return *tokens.Load() })

	old, err := Dial(t.Context(), address, both[:1])
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	if err := exchangeByte(old); err != nil {
		t.Fatal(err)
	}

	next, err := Dial(t.Context(), address, both[1:])
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()

	left := both[1:]
	tokens.Store(&left)
	_ = old.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := old.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the connection outlives its token: %v", err)
	}

	if err := exchangeByte(next); err != nil {
		t.Errorf("the connection with the other token: %v", err)
	}
}

// Hazard: 520 idle connections lock out all other clients.
func TestIdleConnectionsLockNobodyOut(t *testing.T) {
	t.Parallel()
	tokens := parseTokens(t, adminSecret)
	address, _ := startServer(t, func() []*Token { return tokens })
	owner, err := Dial(t.Context(), address, tokens)
	if err != nil {
		t.Fatal(err)
	}
	defer owner.Close()
	if err := exchangeByte(owner); err != nil {
		t.Fatal(err)
	}

	closed := make(chan struct{}, 1024)
	for range maxUnauthenticated + maxUnauthenticatedPerAddress {
		idle, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer idle.Close()
		go func() {
			_, _ = idle.Read(make([]byte, 1))
			closed <- struct{}{}
		}()
	}

	for range maxUnauthenticated {
		<-closed
	}

	if err := exchangeByte(owner); err != nil {
		t.Errorf("a client that was there before: %v", err)
	}

	late, err := Dial(t.Context(), address, tokens)
	if err != nil {
		t.Fatal(err)
	}
	defer late.Close()
	if err := exchangeByte(late); err != nil {
		t.Errorf("a client that came later: %v", err)
	}
}

func TestChangedFilesAreReadAgainAndBrokenOnesAreNot(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "token")
	replaceFile(t, path, adminSecret, 0o600)
	r, err := NewReloader(slog.New(slog.DiscardHandler), func() ([]*Token, error) { return ReadTokens(path) }, path)
	if err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct {
		text string
		mode os.FileMode
		want string
	}{
		{"torn", 0o600, adminSecret},
		{readSecret, 0o644, adminSecret},
		{readSecret, 0o600, readSecret},
	} {
		replaceFile(t, path, step.text, step.mode)
		if got := r.Get(); FindSecret(got, step.want) == nil {
			t.Errorf("after %q with mode %#o the token is another", step.text, step.mode)
		}
	}

	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}

	if FindSecret(r.Get(), readSecret) == nil {
		t.Error("a removed file takes the token away")
	}
}

// Hazard: nodes that start together for the first time each create a token, and then refuse
// each other.
func TestNodesThatStartTogetherShareOneToken(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", filepath.Join(t.TempDir(), "new"))
	var found sync.Map
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			path, err := CreateUserFile()
			if err != nil {
				t.Error(err)
				return
			}

			tokens, err := ReadTokens(path)
			if err != nil {
				t.Error(err)
				return
			}

			found.Store(tokens[0].String(), true)
		})
	}

	wg.Wait()
	n := 0
	found.Range(func(any, any) bool { n++; return true })
	if n != 1 {
		t.Errorf("%d tokens", n)
	}

	path, _ := UserFile()
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v %v", info.Mode(), err)
	}
}
