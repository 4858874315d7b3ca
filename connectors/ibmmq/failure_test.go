package ibmmq_test

import (
	"fmt"
	"net"
	"testing"

	"github.com/mqbridge/mqb/test/runs"
)

// Hazard: a configuration for IBM's client names a port that speaks another protocol.
func TestAPortWithoutAnAMQPChannelSaysSo(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	defer listener.Close()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			_ = conn.Close()
		}
	}()

	source := runs.Source(t, fmt.Sprintf("ibmmq: {url: %q, queue: A}", listener.Addr()))
	runs.WantRetry(t, source.Check(t.Context()), "connect to "+listener.Addr().String()+": login failed", "that the port is that of an AMQP channel)")
}
