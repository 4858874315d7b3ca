package nats_test

import (
	"sync"
	"testing"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type publisher struct {
	t       *testing.T
	conn    *natsgo.Conn
	subject string

	mu      sync.Mutex
	started bool
	waiting [][]byte
}

// messages returns what the stream holds, oldest first.
func (s *testStream) messages(t *testing.T) (out []*jetstream.RawStreamMsg) {
	t.Helper()
	info, err := s.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for seq := max(1, info.State.FirstSeq); seq <= info.State.LastSeq; seq++ {
		msg, err := s.GetMsg(t.Context(), seq)
		if err != nil {
			t.Fatal(err)
		}

		out = append(out, msg)
	}

	return out
}
