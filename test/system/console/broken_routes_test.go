//go:build servers

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// testNode is a node with default settings, and a client of its API.
type testNode struct {
	*fleet.Fleet
	api *client.Client
}

func startNode(t *testing.T) *testNode {
	t.Helper()
	f := fleettest.New(t, "")
	f.TTL = 0
	fleettest.Start(t, f, "n1")

	return connectNode(t, f)
}

func connectNode(t *testing.T, f *fleet.Fleet) *testNode {
	t.Helper()
	settings, err := os.UserConfigDir()
	fleettest.Must(t, err)
	c, err := client.New(f.Addr("n1"), client.Access{TokenFile: filepath.Join(settings, "mqb", "token")})
	fleettest.Must(t, err)
	t.Cleanup(c.Close)

	return &testNode{f, c}
}

// apply creates or changes a route. input and output are the insides of YAML mappings.
func (n *testNode) apply(t *testing.T, name, input, output string) {
	t.Helper()
	text := fmt.Sprintf("routes:\n  %s:\n    input: {%s}\n    output: {%s}\n", name, input, output)
	result, err := n.api.Apply(t.Context(), api.File{Text: text}, "", false)
	fleettest.Must(t, err)
	if refusal := result.Routes[0].Error; refusal != nil {
		t.Fatalf("apply: %+v", refusal)
	}
}

// awaitRoute returns a route of GET /v1/routes as soon as it meets a condition.
func (n *testNode) awaitRoute(t *testing.T, name, what string, isMet func(api.Route) bool) (found api.Route) {
	t.Helper()
	harness.Eventually(t, patience, func() error {
		list, err := n.api.Routes(t.Context())
		for _, r := range list.Routes {
			if r.Name == name {
				if found = r; isMet(r) {
					return nil
				}
			}
		}

		return fmt.Errorf("waiting until %s: %+v, trouble %+v, error %v", what, found, found.Trouble, err)
	})

	return found
}

// awaitHealthy waits until a route has no trouble, and has written so many records.
func (n *testNode) awaitHealthy(t *testing.T, name string, written int64) {
	t.Helper()
	n.awaitRoute(t, name, fmt.Sprint("it is healthy and has written ", written), func(r api.Route) bool { return r.Trouble == nil && r.Written == written })
}

// brokenRoute is a route that has written one record, and a way to break it.
type brokenRoute struct {
	// cause and next are regular expressions for its Trouble. check is the health check that fails.
	cause, next, check string
	// breakIt leaves a second record waiting. After repair, the route has written it or another one.
	breakIt, repair func()
	// quantityOf reads a row of the output. Only the route with the bad record has it.
	quantityOf func(id int) int
}

// breakage starts the route of a name.
type breakage func(t *testing.T, node *testNode, name string) brokenRoute

// secretValue is in the bad record. No cause may show it.
const secretValue = "s3cret-value"

// fiveBreakages returns the most common ways in which a route from Kafka to PostgreSQL breaks, by the name of the route.
func fiveBreakages(t *testing.T) map[string]breakage {
	t.Helper()
	servers := orderServers{harness.Kafka(t), startPostgresWithPasswords(t)}
	return map[string]breakage{
		"password_changed": servers.changePassword,
		"table_dropped":    servers.dropTable,
		"table_locked":     servers.lockTable,
		"bad_record":       servers.sendBadRecord,
		"topic_deleted":    servers.deleteTopic,
	}
}

// startPostgresWithPasswords starts a server that trusts only its superuser.
func startPostgresWithPasswords(t *testing.T) *harness.PostgresServer {
	t.Helper()
	server := harness.StartPostgres(t)
	url := server.URL("postgres")
	rules := "local all all trust\nhost all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
	fleettest.Must(t, os.WriteFile(harness.PostgresValue[string](t, url, "SHOW hba_file"), []byte(rules), 0o600))
	harness.PostgresExec(t, url, "SELECT pg_reload_conf()")

	return server
}

type orderServers struct {
	kafka    *harness.KafkaBroker
	postgres *harness.PostgresServer
}

// orderRoute moves orders from a topic to a table, as a user with the route's name.
type orderRoute struct {
	orderServers
	t           *testing.T
	node        *testNode
	name, topic string
	adminURL    string
}

const createOrders = "CREATE TABLE orders (id int PRIMARY KEY, quantity int)"

func (s orderServers) startRoute(t *testing.T, node *testNode, name string) *orderRoute {
	t.Helper()
	r := &orderRoute{orderServers: s, t: t, node: node, name: name, topic: s.kafka.Topic(t, 1), adminURL: s.postgres.NewDatabase(t)}
	r.exec(fmt.Sprintf(`CREATE ROLE %s LOGIN PASSWORD 'first-password'; GRANT CREATE ON SCHEMA public TO %[1]s;
		ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO %[1]s; %s`, name, createOrders))
	r.send(`{"id": 1, "quantity": 1}`)
	r.apply("first-password", "")
	node.awaitHealthy(t, name, 1)

	return r
}

func (r *orderRoute) apply(password, middlewares string) {
	url := strings.Replace(r.adminURL, "//postgres@", "//"+r.name+":"+password+"@", 1)
	r.node.apply(r.t, r.name, fmt.Sprintf("kafka: {url: %q, topic: %s, group_id: %s}", r.kafka.Addr, r.topic, r.name),
		fmt.Sprintf("sqlx: {url: %q, table: orders, columns: auto}, middlewares: [%s]", url, middlewares))
}

func (r *orderRoute) exec(sql string) { harness.PostgresExec(r.t, r.adminURL, sql) }

func (r *orderRoute) send(payload string) {
	r.kafka.Produce(r.t, &kgo.Record{Topic: r.topic, Value: []byte(payload)})
}

const secondOrder = `{"id": 2, "quantity": 2}`

func (s orderServers) changePassword(t *testing.T, node *testNode, name string) brokenRoute {
	r := s.startRoute(t, node, name)
	return brokenRoute{
		cause: `^The output refuses the password of user ` + name + `\.$`, next: "`mqbctl apply FILE`", check: "Output",
		breakIt: func() {
			r.exec("ALTER ROLE " + name + " PASSWORD 'second-password'")
			r.exec("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = '" + name + "'")
			r.send(secondOrder)
		},
		repair: func() { r.apply("second-password", "") },
	}
}

func (s orderServers) dropTable(t *testing.T, node *testNode, name string) brokenRoute {
	r := s.startRoute(t, node, name)
	return brokenRoute{
		cause: `^The table orders of the output does not exist\.$`, next: "^Create the table", check: "Output",
		breakIt: func() {
			r.exec("DROP TABLE orders")
			r.send(secondOrder)
		},
		repair: func() { r.exec(createOrders) },
	}
}

func (s orderServers) lockTable(t *testing.T, node *testNode, name string) brokenRoute {
	r := s.startRoute(t, node, name)
	holder := harness.PostgresConnect(t, r.adminURL)
	exec := func(sql string) {
		_, err := holder.Exec(t.Context(), sql)
		fleettest.Must(t, err)
	}

	pid := fmt.Sprint(holder.PgConn().PID())
	return brokenRoute{
		cause: `^The table orders of the output is locked by session ` + pid + ` \(user postgres, migration\)\.$`,
		next:  `pg_terminate_backend\(` + pid + `\)`, check: "Output",
		breakIt: func() {
			exec("SET application_name = migration; BEGIN; LOCK TABLE orders")
			r.send(secondOrder)
		},
		repair: func() {
			exec("COMMIT")
			node.awaitHealthy(t, name, 2)
			if rows := harness.PostgresValue[int](t, r.adminURL, "SELECT count(*) FROM orders"); rows != 2 {
				t.Errorf("the table has %d rows after the lock, want 2", rows)
			}
		},
	}
}

func (s orderServers) sendBadRecord(t *testing.T, node *testNode, name string) brokenRoute {
	r := s.startRoute(t, node, name)
	return brokenRoute{
		cause: `^The output refuses the field "quantity" of a record: \S+\[0\]@1\.$`, next: "^Fix the record .*mqbctl dlq set-aside .* add a dlq", check: "Output",
		breakIt: func() {
			r.send(`{"id": 3, "quantity": "` + secretValue + `"}`)
			r.send(secondOrder)
		},
		repair: func() {
			r.apply("first-password", fmt.Sprintf("{dlq: {endpoint: {file: {path: %q}}}}", filepath.Join(t.TempDir(), "letters.jsonl")))
		},
		quantityOf: func(id int) int {
			return harness.PostgresValue[int](t, r.adminURL, fmt.Sprint("SELECT quantity FROM orders WHERE id = ", id))
		},
	}
}

func (s orderServers) deleteTopic(t *testing.T, node *testNode, name string) brokenRoute {
	r := s.startRoute(t, node, name)
	return brokenRoute{
		cause: `^The topic ` + r.topic + ` of the input does not exist\.$`, next: "^Create the topic again; ", check: "Input",
		breakIt: func() { s.kafka.DeleteTopic(t, r.topic) },
		repair: func() {
			s.kafka.CreateTopic(t, r.topic, 1)
			r.send(secondOrder)
			_, err := node.api.ResetCheckpoints(t.Context(), name, "")
			fleettest.Must(t, err)
		},
	}
}
