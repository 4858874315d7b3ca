//go:build servers

package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/mqbridge/mqb"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/test/harness"
)

// testForbiddenTopics sends three events of an outbox table. The user may not write the topic of the
// second one until the first run has ended.
func testForbiddenTopics(t *testing.T, b *harness.KafkaBroker) {
	allowErin(t, b, kadm.NewACLs().Topics(ckpt.Topic, "shop.open").TransactionalIDs("mqb-").Operations(kadm.OpAll))
	allowErin(t, b, kadm.NewACLs().Topics("shop.visible").Operations(kadm.OpDescribe))

	for _, c := range []struct {
		kind        string
		hasDLQ      bool
		cause, want string
	}{
		{"hidden-stop", false, "may not use or create topic shop.hidden-stop", `sent [a c] [b], dead ""`},
		{"hidden-dlq", true, "<nil>", `sent [a c] [], dead "b\n"`},
		{"visible-dlq", true, "topic shop.visible-dlq: produce: TOPIC_AUTHORIZATION_FAILED", `sent [a c] [b], dead ""`},
	} {
		t.Run(c.kind, func(t *testing.T) {
			dir, open, forbidden := t.TempDir(), "shop.open-"+c.kind, "shop."+c.kind
			b.CreateTopic(t, open, 1)
			b.CreateTopic(t, forbidden, 1)
			harness.SQLiteExec(t, filepath.Join(dir, "shop.db"), fmt.Sprintf(`CREATE TABLE outbox (seq integer PRIMARY KEY AUTOINCREMENT, kind text, payload text);
				INSERT INTO outbox (kind, payload) VALUES ('open-%[1]s', 'a'), ('%[1]s', 'b'), ('open-%[1]s', 'c')`, c.kind))

			if err := sendEvents(t, b, dir, c.hasDLQ); !strings.Contains(fmt.Sprint(err), c.cause) {
				t.Errorf("got %v, want %s", err, c.cause)
			}

			allowErin(t, b, kadm.NewACLs().Topics(forbidden).Operations(kadm.OpWrite))
			if err := sendEvents(t, b, dir, c.hasDLQ); err != nil {
				t.Fatalf("with the permission: %v", err)
			}

			letters, _ := os.ReadFile(filepath.Join(dir, "dead"))
			if got := fmt.Sprintf("sent %s %s, dead %q", committedPayloads(t, b, open), committedPayloads(t, b, forbidden), letters); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// allowErin grants an operation on names with these prefixes, and waits until the broker knows it.
func allowErin(t *testing.T, b *harness.KafkaBroker, acls *kadm.ACLBuilder) {
	t.Helper()
	admin := b.Admin(t)
	acls.Allow("User:erin").AllowHosts("*").ResourcePatternType(kadm.ACLPatternPrefixed)
	if _, err := admin.CreateACLs(t.Context(), acls); err != nil {
		t.Fatal(err)
	}

	harness.Eventually(t, 20*time.Second, func() error {
		filters, err := admin.DescribeACLs(t.Context(), acls)
		for _, filter := range filters {
			if len(filter.Described) == 0 {
				return errors.New("the broker lacks a permission")
			}
		}

		return err
	})
}

// sendEvents runs a route from the outbox table in dir as erin, until it ends or stops.
func sendEvents(t *testing.T, b *harness.KafkaBroker, dir string, hasDLQ bool) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	types := connectors.NewRegistry([]connectors.Type{Type(), sqlx.Type(), file.Type()}, middleware.Types())
	node, err := mqb.Start(ctx, mqb.Config{DataDir: filepath.Join(dir, "state"), Plugins: []mqb.Plugin{mqb.Types(types)}, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}

	defer func() { _ = node.Stop(ctx) }()

	dlq := ""
	if hasDLQ {
		dlq = fmt.Sprintf("{dlq: {endpoint: {file: {path: %q, format: raw}}}}", filepath.Join(dir, "dead"))
	}

	_, err = node.Apply(ctx, fmt.Sprintf(`events:
  input:
    sqlx: {url: %q, table: outbox, order_column: seq, delete_after_read: true}
    middlewares: [{outbox: {}}]
  output:
    kafka: {url: %q, topic: "shop.${metadata:kind}", transactions: true, username: erin, password: %s, producer_options: [[security.protocol, sasl_plaintext]]}
    middlewares: [%s]
  exit_on_empty: true`, "sqlite://"+filepath.Join(dir, "shop.db"), b.SASLPlain, secret, dlq))
	if err != nil {
		return err
	}

	return node.Wait(ctx, "events")
}
