//go:build servers

package postgres

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

// stalledConn returns from a write only after the driver has read the answer in the background, and has failed to read more.
type stalledConn struct {
	net.Conn
	isStalled  atomic.Bool
	onAnswer   func()
	readFailed chan struct{}
}

func (c *stalledConn) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data)
	if c.isStalled.Load() {
		<-c.readFailed
	}

	return n, err
}

func (c *stalledConn) Read(data []byte) (int, error) {
	n, err := c.Conn.Read(data)
	if err != nil && c.isStalled.Swap(false) {
		close(c.readFailed)
	} else if c.isStalled.Load() {
		c.onAnswer()
	}

	return n, err
}

func TestALateCancellationSparesTheNextUseOfAConnection(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).URL("postgres") + "?sslmode=disable"
	side, sideErr := NewSide(db.Options{URL: url}, "source")
	config, err := pgx.ParseConfig(url)
	if err := errors.Join(sideErr, err); err != nil {
		t.Fatal(err)
	}

	canceled, cancel := context.WithCancel(t.Context())
	defer cancel()

	socket := &stalledConn{onAnswer: cancel, readFailed: make(chan struct{})}
	config.DialFunc = func(ctx context.Context, network, address string) (_ net.Conn, err error) {
		socket.Conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return socket, err
	}

	var shared SharedConn
	defer shared.Close()

	if shared.conn, err = pgx.ConnectConfig(t.Context(), config); err != nil {
		t.Fatal(err)
	}

	socket.isStalled.Store(true)
	_ = shared.Use(canceled, &side, "ping", func(conn *pgx.Conn) error { return conn.Ping(canceled) })
	if err := shared.Use(t.Context(), &side, "ping again", func(conn *pgx.Conn) error { return conn.Ping(t.Context()) }); err != nil {
		t.Error(err)
	}
}
