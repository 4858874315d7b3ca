package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/internal/testkit"
)

// RabbitMQServer is a RabbitMQ server without plugins. Its user is guest, with the password guest. It
// refuses messages larger than 1 MB.
type RabbitMQServer struct{ *Server }

const rabbitScripts = "/usr/lib/rabbitmq/bin/"

// rabbitStartLimit allows for two slow cores on which other packages compile and start their servers.
const rabbitStartLimit = 10 * time.Minute

var rabbitKind = ServerKind{
	Name: "rabbitmq",
	Install: func(t testing.TB) string {
		Install(t, "rabbitmq-server")
		return rabbitScripts + "rabbitmq-server"
	},
	Command: func(program string, s *Server) Spec {
		names, err := testkit.ReservePort()
		if err != nil {
			panic(err)
		}

		distribution, err := testkit.ReservePort()
		if err != nil {
			panic(err)
		}

		config := fmt.Sprintf("listeners.tcp.1 = %s\ndistribution.listener.interface = 127.0.0.1\nmax_message_size = 1000000\n", s.Addr)
		for name, text := range map[string]string{"rabbitmq.conf": config, "plugins": "[].", "env": ""} {
			if err := os.WriteFile(filepath.Join(s.Dir, name), []byte(text), 0o600); err != nil {
				panic(err)
			}
		}

		// Without RUNNING_UNDER_SYSTEMD, a shell stays between us and the server. epmd would leave the
		// process group if the server started it.
		return Spec{Path: "/bin/sh", Args: []string{"-c", `epmd & exec "$0" "$@"`, program}, ReadyTimeout: rabbitStartLimit, Env: []string{
			"RUNNING_UNDER_SYSTEMD=true",
			"HOME=" + s.Dir,
			"ERL_EPMD_ADDRESS=127.0.0.1", fmt.Sprint("ERL_EPMD_PORT=", names),
			fmt.Sprintf("RABBITMQ_NODENAME=mqb%d@localhost", s.Port), fmt.Sprint("RABBITMQ_DIST_PORT=", distribution),
			"RABBITMQ_CONFIG_FILE=" + filepath.Join(s.Dir, "rabbitmq.conf"),
			"RABBITMQ_CONF_ENV_FILE=" + filepath.Join(s.Dir, "env"),
			"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(s.Dir, "plugins"),
			"RABBITMQ_MNESIA_BASE=" + filepath.Join(s.Dir, "data"),
			"RABBITMQ_LOG_BASE=" + s.Dir, "RABBITMQ_LOGS=-",
			"RABBITMQ_SCHEMA_DIR=" + filepath.Join(s.Dir, "schema"),
			"RABBITMQ_PID_FILE=" + filepath.Join(s.Dir, "pid"),
		}}
	},
}

// RabbitMQ returns the server that the tests of this binary share. Use StartRabbitMQ to kill or freeze one.
func RabbitMQ(t testing.TB) *RabbitMQServer { return &RabbitMQServer{rabbitKind.Shared(t)} }

// StartRabbitMQ starts a server that ends with the test.
func StartRabbitMQ(t testing.TB) *RabbitMQServer { return &RabbitMQServer{rabbitKind.Start(t)} }

// URL returns the address of the virtual host /.
func (s *RabbitMQServer) URL() string { return "amqp://" + s.Addr + "/%2f" }

// Channel returns a channel that ends with the test.
func (s *RabbitMQServer) Channel(t testing.TB) *amqp091.Channel {
	t.Helper()
	conn, err := amqp091.Dial(s.URL())
	if err != nil {
		t.Fatalf("harness: connect to rabbitmq: %v", err)
	}

	t.Cleanup(func() { _ = conn.CloseDeadline(time.Now().Add(time.Second)) })
	channel, err := conn.Channel()
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return channel
}

// Control runs rabbitmqctl.
func (s *RabbitMQServer) Control(t testing.TB, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute) // each call starts an Erlang VM
	defer cancel()
	cmd := exec.CommandContext(ctx, rabbitScripts+"rabbitmqctl", args...)
	cmd.Env = append(os.Environ(), s.spec.Env...)
	if err := runQuietly(cmd); err != nil {
		t.Fatalf("harness: %v", err)
	}
}
