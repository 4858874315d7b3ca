package websocket

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Hazard: while the route is busy, nobody reads the answers to pings, and the client is considered dead.
func TestAClientSurvivesABusyRoute(t *testing.T) {
	const interval = 10 * time.Millisecond
	ended := make(chan error, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		defer conn.CloseNow()
		c := newClient(conn, func() {})
		c.interval, c.patience = interval, 2*interval
		bodies := listen.BodyReader{Budget: message.NewBudget(1 << 20), Limit: 1 << 20}
		for range 2 {
			if _, err = c.receive(r.Context(), bodies, new(message.Lease)); err != nil {
				break
			}

			// Ping only while the route is busy. During a receive, a pong that is late would
			// rightly close the connection.
			busy, cancel := context.WithTimeout(r.Context(), 20*interval)
			c.pingLoop(busy)
			cancel()
		}

		ended <- err
	}))
	defer server.Close()
	conn, _, err := websocket.Dial(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	conn.CloseRead(t.Context())
	if err := conn.Write(t.Context(), websocket.MessageText, []byte("a")); err != nil {
		t.Fatal(err)
	}

	if err := conn.Write(t.Context(), websocket.MessageText, []byte("b")); err != nil {
		t.Error(err)
	}

	if err := <-ended; err != nil {
		t.Errorf("the next message: %v", err)
	}
}

// Hazard: the timeout for one message is applied to a whole batch, which is then resent forever.
//
//tier:all
func TestASlowServerGetsAWholeBatch(t *testing.T) {
	const messages, size = 40, 1 << 20
	received := make(chan int, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		defer conn.CloseNow()
		conn.SetReadLimit(size)
		n := 0
		for pace := time.Tick(100 * time.Millisecond); ; n++ {
			<-pace
			if _, _, err := conn.Read(r.Context()); err != nil {
				break
			}
		}

		received <- n
	}))
	defer server.Close()
	conn, _, err := websocket.Dial(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}

	w := newWriter(&sink{spec: &route.Spec{Name: "r"}}, conn, func() error { return nil })
	w.patience = 2 * time.Second
	batch := message.NewBatch()
	for i := range int64(messages) {
		batch.Append(make([]byte, size), i, i+1)
	}

	if err := w.Write(t.Context(), batch, 0, messages); err != nil {
		t.Error(err)
	}

	_ = w.Close()
	if got := <-received; got != messages {
		t.Errorf("the server got %d of %d messages", got, messages)
	}
}
