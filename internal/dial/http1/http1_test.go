package http1

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/net/http/httpguts"
)

// ordinary has requests that must take the fast path, and odd has those that net/http must judge.
var (
	ordinary = []string{
		"GET / HTTP/1.1\r\nHost: h\r\n\r\n",
		"POST /a%20b?x=1 HTTP/1.1\r\nHost: h:80\r\nConnection: keep-alive\r\nContent-Length: 3\r\n\r\nabc",
		"PUT //x/../y? HTTP/1.1\r\nhost: h\r\nX-Two: a\r\nx-two:\t b \r\nX-Empty:\r\n\r\nGET / HTTP/1.1\r\n",
	}
	odd = []string{
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\nabcd",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length : 3\r\n\r\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: +3\r\n\r\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3, 3\r\n\r\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length:\r\n\r\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nX: a\r\n Content-Length: 3\r\n\r\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nX: a\nContent-Length: 3\r\n\r\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nX: a\rContent-Length: 3\r\n\r\nabc",
		"POST / HTTP/1.1\nHost: h\nContent-Length: 3\n\nabc",
		"POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\nabc",
		"GET / HTTP/1.1\r\nHost: h\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\nHost: i\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\x00\r\n\r\n",
		"GET / HTTP/1.1\r\n\r\n",
		"GET / HTTP/1.0\r\nHost: h\r\n\r\n",
		"GET  / HTTP/1.1\r\nHost: h\r\n\r\n",
		"GET http://i/ HTTP/1.1\r\nHost: h\r\n\r\n",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\n",
		"\r\n\r\n",
	}
)

func TestOddRequestsAreLeftToNetHTTP(t *testing.T) {
	t.Parallel()
	for _, text := range ordinary {
		if new(Parser).ParseRequest([]byte(text), new(http.Request)) == 0 {
			t.Errorf("refused: %q", text)
		}
	}

	for _, text := range odd {
		if new(Parser).ParseRequest([]byte(text), new(http.Request)) != 0 {
			t.Errorf("accepted: %q", text)
		}
	}
}

// Hazard: this parser and another one on the way see different requests in the same bytes.
func FuzzRequestsMeanTheSameInNetHTTP(f *testing.F) {
	for _, text := range append(ordinary, odd...) {
		f.Add([]byte(text), []byte(text))
		for _, previous := range ordinary {
			f.Add([]byte(previous), []byte(text))
		}
	}

	f.Fuzz(func(t *testing.T, previous, data []byte) {
		var parser Parser
		got := new(http.Request)
		parser.ParseRequest(previous, got) // must leave no trace
		size := parser.ParseRequest(data, got)
		if size == 0 {
			return
		}

		in := bufio.NewReader(bytes.NewReader(data))
		want, err := http.ReadRequest(in)
		if err != nil {
			t.Fatalf("net/http refuses %q: %v", data, err)
		}

		if rest, _ := io.ReadAll(in); len(rest) != len(data)-size || !httpguts.ValidHostHeader(got.Host) {
			t.Fatalf("%q: the head has %d bytes, not %d", data, len(data)-len(rest), size)
		}

		if want.Close || want.TransferEncoding != nil {
			t.Fatalf("%q needs net/http", data)
		}

		want.Body = nil
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%q:\ngot  %+v\nwant %+v", data, got, want)
		}
	})
}

// Hazard: an answer ends too early or too late, and its rest becomes the answer to another request.
func FuzzResponsesMeanTheSameInNetHTTP(f *testing.F) {
	for _, text := range []string{
		"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc",
		"HTTP/1.1 204 No Content\r\nContent-Length: 3\r\n\r\n",
		"HTTP/1.1 404\r\nContent-Length: 0\r\n\r\n",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
		"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
		"HTTP/1.1 200 OK\r\n\r\nuntil the end",
		"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
		"HTTP/1.1  200 OK\r\nContent-Length: 0\r\n\r\n",
	} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		got := new(http.Response)
		size := new(Parser).ParseResponse(data, got)
		if size == 0 {
			return
		}

		in := bufio.NewReader(bytes.NewReader(data))
		want, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatalf("net/http refuses %q: %v", data, err)
		}

		if rest, _ := io.ReadAll(in); len(rest) != len(data)-size || want.Close || want.TransferEncoding != nil {
			t.Fatalf("%q: the head has %d bytes, not %d", data, len(data)-len(rest), size)
		}

		want.Body = nil
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%q:\ngot  %+v\nwant %+v", data, got, want)
		}
	})
}

func TestPeekSeesDataAndTheEnd(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	peeker := NewPeeker(client)
	if hasData, err := peeker.Peek(); hasData || err != nil {
		t.Errorf("an idle connection has data: %v, %v", hasData, err)
	}

	_, _ = io.WriteString(server, "x")
	in := bufio.NewReader(client)
	if _, err := in.Peek(1); err != nil {
		t.Fatal(err)
	}

	_, _ = io.WriteString(server, "y")
	_ = server.Close()
	for hasData, err := peeker.Peek(); !hasData; hasData, err = peeker.Peek() {
		if err != nil {
			t.Fatal(err)
		}
	}

	if text, err := io.ReadAll(in); string(text) != "xy" || err != nil {
		t.Errorf("read %q: %v", text, err)
	}

	if _, err := peeker.Peek(); err != io.EOF {
		t.Errorf("got %v at the end", err)
	}
}

func TestABodyThatBreaksOffIsNotComplete(t *testing.T) {
	t.Parallel()
	body := &Body{In: bufio.NewReader(strings.NewReader("abc")), Left: 4}
	if text, err := io.ReadAll(body); string(text) != "abc" || err != io.ErrUnexpectedEOF {
		t.Errorf("read %q: %v", text, err)
	}
}
