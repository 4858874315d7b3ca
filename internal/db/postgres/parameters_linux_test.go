//go:build servers

package postgres_test

import (
	"net"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTheParametersOfLibpqTakeEffect(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	for _, test := range []struct {
		query               string
		level, option, want int
	}{
		{"gssencmode=disable&sslcompression=0&load_balance_hosts=disable", unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 10},
		{"keepalives=0", unix.SOL_SOCKET, unix.SO_KEEPALIVE, 0},
		{"keepalives=1&keepalives_idle=31", unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 31},
		{"keepalives_interval=7", unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, 7},
		{"keepalives_count=6", unix.IPPROTO_TCP, unix.TCP_KEEPCNT, 6},
		{"tcp_user_timeout=45000", unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 45000},
	} {
		socket, err := connect(t, url+"?"+test.query, postgres.Options{}).PgConn().Conn().(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}

		got := -1
		if err := socket.Control(func(fd uintptr) { got, _ = unix.GetsockoptInt(int(fd), test.level, test.option) }); err != nil || got != test.want {
			t.Errorf("%s: the socket has %d, %v", test.query, got, err)
		}
	}

	// No name is looked up.
	named := strings.Replace(url, "127.0.0.1", "db.invalid", 1) + "?hostaddr=127.0.0.1&fallback_application_name=reports"
	var application string
	if err := connect(t, named, postgres.Options{}).QueryRow(t.Context(), "SHOW application_name").Scan(&application); err != nil || application != "reports" {
		t.Errorf("the application is %q, %v", application, err)
	}

	// This server asks for no password, so it can't prove who it is.
	for query, want := range map[string]string{"?channel_binding=require": "channel binding required", "?require_auth=scram-sha-256": "scram-sha-256"} {
		if _, err := parse(t, url+query).Connect(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", query, err)
		}
	}
}
