package watchdog_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/dial/watchdog"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// pace says how long a server pauses: before each piece that it reads, before it answers, and before each
// byte of the answer. The client pauses after the first byte.
type pace struct{ read, think, write, client time.Duration }

func (p pace) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	request, err := http.ReadRequest(bufio.NewReader(conn))
	for err == nil && wait.Sleep(ctx, p.read) == nil {
		_, err = io.CopyN(io.Discard, request.Body, 256<<10)
	}

	_ = wait.Sleep(ctx, p.think)
	_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n")
	for range 5 {
		_ = wait.Sleep(ctx, p.write)
		_, _ = io.WriteString(conn, "x")
	}
}

func (p pace) exchange(ctx context.Context, work time.Duration) error {
	watchdog := watchdog.Watchdog{Silence: 30 * time.Second, Work: work, Client: &http.Client{Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go p.serve(ctx, server)
			return client, nil
		},
	}}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://store.invalid", bytes.NewReader(make([]byte, 4<<20)))
	if err != nil {
		return err
	}

	answer, err := watchdog.Do(request)
	if err != nil {
		return err
	}

	defer answer.Body.Close()
	if _, err := answer.Body.Read(make([]byte, 1)); err != nil {
		return err
	}

	time.Sleep(p.client) // of the bubble's clock
	_, err = io.ReadAll(answer.Body)
	return err
}

func TestOnlySilenceEndsARequest(t *testing.T) {
	t.Parallel()
	const short, long = 29 * time.Second, time.Hour
	for name, c := range map[string]struct {
		pace    pace
		work    time.Duration
		isEnded bool
	}{
		"a slow transfer":              {pace: pace{read: short, write: short}},
		"buffers that drain":           {pace: pace{think: 33 * time.Second}},
		"a slow reader":                {pace: pace{client: long}},
		"work that was expected":       {pace: pace{think: long}, work: long},
		"a request that isn't read":    {pace: pace{read: long}, isEnded: true},
		"a request without an answer":  {pace: pace{think: 35 * time.Second}, isEnded: true},
		"an answer whose body is late": {pace: pace{write: long}, isEnded: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := c.pace.exchange(t.Context(), c.work)
			if isEnded := errors.As(err, new(watchdog.SilenceError)); isEnded != c.isEnded || !isEnded && err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
