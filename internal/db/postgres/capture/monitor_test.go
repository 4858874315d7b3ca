package capture

import (
	"net"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

const codeFullServer = "53300"

func refuseConnections(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}

		backend := pgproto3.NewBackend(conn, conn)
		_, _ = backend.ReceiveStartupMessage()
		backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: codeFullServer})
		_ = backend.Flush()
		_ = conn.Close()
	}
}

func TestAFullServerEndsOnlyALogWithALimit(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	go refuseConnections(listener)
	server, err := postgres.Parse("postgres://mqb@"+listener.Addr().String()+"/shop?sslmode=disable", postgres.Options{})
	if err != nil {
		t.Fatal(err)
	}

	for limit, want := range map[LSN]string{1: codeFullServer, noLimit: ""} {
		watcher := &monitor{server: server}
		watcher.limit.Store(uint64(limit))
		for range maxFailedPolls - 1 {
			if err := watcher.poll(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		if err := watcher.poll(t.Context()); postgres.Code(err) != want {
			t.Errorf("with the limit %v, the last poll returned %v", limit, err)
		}
	}
}
