package httpclient

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
)

// newService returns a client of a service. Each connection to the service gives the next answers,
// as they are, and then ends. Before the answer "end" it reads another request.
func newService(t *testing.T, connections ...[]string) *Client {
	t.Helper()
	target, err := ParseTarget("127.0.0.1:80", tlsconfig.Config{})
	if err != nil {
		t.Fatal(err)
	}

	client, err := New(Settings{Target: target})
	if err != nil {
		t.Fatal(err)
	}

	client.DialContext = func(context.Context, string, string) (net.Conn, error) {
		if len(connections) == 0 {
			return nil, errors.New("too many connections")
		}

		near, far := net.Pipe()
		go serveAnswers(far, connections[0])
		connections = connections[1:]

		return near, nil
	}
	t.Cleanup(client.CloseIdleConnections)

	return client
}

func serveAnswers(c net.Conn, answers []string) {
	defer c.Close()

	in := bufio.NewReader(c)
	for _, answer := range answers {
		request, err := http.ReadRequest(in)
		if err != nil {
			return
		}

		_, _ = io.Copy(io.Discard, request.Body)
		if answer != "end" {
			_, _ = io.WriteString(c, answer)
		}
	}
}

// send returns the status and the body of the answer.
func send(t *testing.T, client *Client, method, key string) (answer string, err error) {
	t.Helper()
	synctest.Wait() // until the client has seen all that the service has sent
	request, err := http.NewRequestWithContext(t.Context(), method, client.target.String(), nil)
	if err != nil {
		t.Fatal(err)
	}

	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}

	response, err := client.Send(t.Context(), &Exchange{Request: *request, Payload: []byte("x")})
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(body)), err
}

func expect(t *testing.T, client *Client, want string) {
	t.Helper()
	if got, err := send(t, client, http.MethodPost, "k"); got != want || err != nil {
		t.Errorf("got %q, want %q (%v)", got, want, err)
	}
}

const ok = "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n"

// Hazard: after an unusual answer, the next request gets the rest of it.
func TestAnswersOfAllKindsShareAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newService(t, []string{
			ok + "a",
			"HTTP/1.1 103 Early Hints\r\nLink: </x>\r\n\r\n" + ok + "b",
			"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nc\r\n0\r\n\r\n",
			"HTTP/1.1 204 No Content\r\n\r\n",
			"HTTP/1.1 404 Not Found\r\nX-Long: " + strings.Repeat("x", 10_000) + "\r\nContent-Length: 1\r\n\r\nd",
			"HTTP/1.1 200 OK\r\n\r\nuntil the end",
		}, []string{ok + "e", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nf"})
		for _, want := range []string{"200 a", "200 b", "200 c", "204 ", "404 d", "200 until the end", "200 e"} {
			expect(t, client, want)
		}

		if got, err := send(t, client, http.MethodPost, "k"); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("half an answer: got %q, %v", got, err)
		}
	})
}

// Hazard: a kept connection has ended, and a message is lost or sent twice to a service that can't know.
func TestOnlyRepeatableRequestsAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newService(t, []string{ok + "a", "end"}, []string{ok + "b", "end"}, []string{ok + "c"})
		expect(t, client, "200 a")
		expect(t, client, "200 b")
		if got, err := send(t, client, http.MethodPost, ""); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %q, %v", got, err)
		}

		expect(t, client, "200 c")
	})
}

// Hazard: a request gets what the service said before it, for example that the connection was idle
// for too long.
func TestEarlierAnswersAreNotTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = "HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n"
		client := newService(t, []string{ok + "a" + timeout, "end"}, []string{ok + "b"})
		expect(t, client, "200 a")
		expect(t, client, "200 b")
	})
}

func TestARequestEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newService(t, []string{"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nx", "end"}, []string{ok + "a"})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, client.target.String(), http.NoBody)
		response, err := client.Send(ctx, &Exchange{Request: *request})
		if err != nil {
			t.Fatal(err)
		}

		cancel()
		if _, err := io.ReadAll(response.Body); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}

		_ = response.Body.Close()
		if _, err := client.Send(ctx, &Exchange{Request: *request}); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v for a request that was canceled before", err)
		}

		expect(t, client, "200 a")
	})
}
