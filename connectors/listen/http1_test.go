package listen

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// rawClient sends bytes as they are.
type rawClient struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

func dial(t *testing.T, e Endpoint) *rawClient {
	t.Helper()
	c, err := net.Dial("tcp", e.Address)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	return &rawClient{t: t, Conn: c, in: bufio.NewReader(c)}
}

// expect sends text and compares the next answers.
func (c *rawClient) expect(text string, answers ...string) {
	c.t.Helper()
	_, _ = io.WriteString(c, text)
	for _, want := range answers {
		response, err := http.ReadResponse(c.in, nil)
		if err != nil {
			c.t.Errorf("%q: %v", text, err)
			return
		}

		body, err := io.ReadAll(response.Body)
		if got := fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body))); got != want || err != nil {
			c.t.Errorf("%q: got %q, want %q (%v)", text, got, want, err)
		}
	}
}

// echo answers with the method and the body of a request.
func echo(w http.ResponseWriter, r *http.Request) bool {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return true
	}

	fmt.Fprintf(w, "%s %s", r.Method, body)
	return true
}

// Hazard: a request that follows one of another kind is cut, or lost.
func TestRequestsOfAllKindsShareAConnection(t *testing.T) {
	t.Parallel()
	e := endpoint(t, "a", "")
	attach(t, e, echo)
	for _, other := range []struct{ text, answer string }{
		{"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n", "200 POST abc"},
		{"POST / HTTP/1.1\r\nHost: h\r\nX-Long: " + strings.Repeat("x", 10_000) + "\r\nContent-Length: 3\r\n\r\nabc", "200 POST abc"},
		{"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc", "200 POST abc"},
	} {
		c := dial(t, e)
		c.expect("GET / HTTP/1.1\r\nHost: h\r\n\r\n", "200 GET")
		c.expect("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\nab")
		c.expect("cd\r\nPUT / HTTP/1.1\r\nHost: h\r\n\r\nPOST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\nx", "200 POST abcd", "200 PUT", "200 POST x")
		large := strings.Repeat("y", 100_000)
		c.expect("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n"+large, "200 POST "+large)
		c.expect(other.text+"GET / HTTP/1.1\r\nHost: h\r\n\r\n", other.answer, "200 GET")
		c.expect("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", "200 GET")
		if _, err := c.in.ReadByte(); err != io.EOF {
			t.Errorf("got %v after the last answer", err)
		}
	}
}

// Hazard: a proxy in front of us sees one request, and we see two.
func TestAmbiguousRequestsAreRefused(t *testing.T) {
	t.Parallel()
	e := endpoint(t, "a", "")
	var smuggled atomic.Int64
	attach(t, e, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/smuggled" {
			smuggled.Add(1)
		}

		return echo(w, r)
	})
	const second = "GET /smuggled HTTP/1.1\r\nHost: h\r\n\r\n"
	for _, headers := range []string{
		fmt.Sprintf("Content-Length: %d\r\nContent-Length: 0\r\n", len(second)),
		fmt.Sprintf("Content-Length : %d\r\n", len(second)),
		fmt.Sprintf("Content-Length: %d, %[1]d\r\n", len(second)),
		fmt.Sprintf("Content-Length: +%d\r\n", len(second)),
		fmt.Sprintf("Content-Length: 0x%x\r\n", len(second)),
		fmt.Sprintf("X: y\rContent-Length: %d\r\n", len(second)),
		"Transfer-Encoding : chunked\r\n",
		"Transfer-Encoding: chunked, identity\r\n",
		"Host: i\r\n",
	} {
		c := dial(t, e)
		c.expect("GET / HTTP/1.1\r\nHost: h\r\n\r\n", "200 GET")
		_, _ = io.WriteString(c, "POST / HTTP/1.1\r\nHost: h\r\n"+headers+"\r\n"+second)
		response, err := http.ReadResponse(c.in, nil)
		if err != nil || response.StatusCode != http.StatusBadRequest && response.StatusCode != http.StatusNotImplemented || !response.Close {
			t.Errorf("%q: got %+v, %v", headers, response, err)
		}
	}

	if n := smuggled.Load(); n > 0 {
		t.Errorf("%d requests were smuggled", n)
	}
}

// Hazard: a client that sends a large body never reads why it was refused.
func TestARefusalReachesAClientThatStillSends(t *testing.T) {
	t.Parallel()
	e := endpoint(t, "a", "")
	attach(t, e, func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Connection", "close")
		http.Error(w, "no", http.StatusRequestEntityTooLarge)
		return true
	})
	c := dial(t, e)
	c.expect("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000\r\n\r\n"+strings.Repeat("x", 500_000), "413 no")
}

// Hazard: a refused client holds its connection without an answer, since the server waits for its body.
func TestARefusalDoesNotWaitForTheBody(t *testing.T) {
	t.Parallel()
	e := endpoint(t, "a", "/a")
	attach(t, e, echo)

	for _, stalled := range []string{"Content-Length: 100\r\n\r\nx", "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n"} {
		c := dial(t, e)
		c.expect("POST /b HTTP/1.1\r\nHost: h\r\n"+stalled, "404 no route listens at this path")
		if _, err := c.in.ReadByte(); err != io.EOF {
			t.Errorf("%q: the connection stays open: %v", stalled, err)
		}
	}
}

// Hazard: a client that closes its half of the connection after the request loses its message.
func TestARequestOutlivesAHangUpForAMoment(t *testing.T) {
	t.Parallel()
	e := endpoint(t, "a", "")
	began := time.Now()
	attach(t, e, func(w http.ResponseWriter, r *http.Request) bool {
		<-r.Context().Done()
		fmt.Fprint(w, time.Since(began) >= hangUpGrace)

		return true
	})

	c := dial(t, e)
	c.expect("GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	_ = c.Conn.(*net.TCPConn).CloseWrite()
	c.expect("", "200 true")
}

// Hazard: a client holds memory or a connection with headers that never end.
func TestHeadersAreLimitedInSizeAndTime(t *testing.T) {
	t.Parallel()
	e := endpoint(t, "a", "")
	attach(t, e, echo)

	const head = "GET / HTTP/1.1\r\nHost: h\r\nX: "
	dial(t, e).expect(head+strings.Repeat("x", 63<<10)+"\r\n\r\n", "200 GET")
	dial(t, e).expect(head+strings.Repeat("x\r\nX: ", 2000)+"x\r\n\r\n", "200 GET")
	dial(t, e).expect(head+strings.Repeat("x", 80<<10)+"\r\n\r\n", "431 431 Request Header Fields Too Large")

	e = endpoint(t, "a", "")
	e.Settings.HeaderTimeout = 50 * time.Millisecond
	attach(t, e, echo)
	for _, text := range []string{"", head} {
		c := dial(t, e)
		c.expect(text)
		if _, err := io.ReadAll(c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the connection stays open after %q", text)
		}
	}
}

// Hazard: requests of clients that have gone keep the others waiting.
func TestARequestEndsWithItsClient(t *testing.T) {
	t.Parallel()
	e := endpoint(t, "a", "")
	entered, ended := make(chan struct{}), make(chan error, 1)
	attach(t, e, func(_ http.ResponseWriter, r *http.Request) bool {
		Received(r)
		close(entered)
		select {
		case <-r.Context().Done():
			ended <- nil
		case <-time.After(20 * time.Second):
			ended <- errors.New("the request has not ended")
		}

		return true
	})
	c := dial(t, e)
	c.expect("GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	<-entered
	_ = c.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
