//go:build servers

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/harness"
)

// wantWeak waits until doctor has one finding about durability for each text, and no other. It returns their fixes.
func (n workingNode) wantWeak(texts ...string) (fixes []string) {
	n.t.Helper()
	harness.Eventually(n.t, 2*time.Minute, func() error {
		var report api.Report
		if err := json.Unmarshal([]byte(n.run("doctor", "-o", "json").out), &report); err != nil {
			return err
		}

		checks := slices.DeleteFunc(report.Checks, func(check api.Check) bool { return check.Check != "durability" })
		findings := slices.DeleteFunc(slices.Clone(checks), func(check api.Check) bool { return check.Verdict == api.VerdictOK })
		fixes = nil
		for _, text := range texts {
			if i := slices.IndexFunc(findings, func(check api.Check) bool { return strings.Contains(check.Detail, text) }); i >= 0 {
				_, fix, _ := strings.Cut(findings[i].Advice, ": ")
				fixes = append(fixes, fix)
			}
		}

		if len(checks) == 0 || len(findings) != len(texts) || len(fixes) != len(texts) {
			return fmt.Errorf("want the findings %q: %+v", texts, checks)
		}

		return nil
	})

	return fixes
}

// runAll applies routes, and waits until they run or are done.
func (n workingNode) runAll(routes map[string]string) {
	n.t.Helper()
	for name, spec := range routes {
		wantOutput(n.t, mqbctl(n.t, fmt.Sprintf("routes: {%s: {%s}}", name, spec), append([]string{"apply", "-"}, n.flags...)...), 0)
	}

	for name := range routes {
		harness.Eventually(n.t, 2*time.Minute, func() error {
			if leases := n.run("leases", name, "-o", "json").out; !strings.Contains(leases, `"running"`) && !strings.Contains(leases, `"done"`) {
				return fmt.Errorf("route %s: %s", name, leases)
			}

			return nil
		})
	}
}

// runShell runs a command with one more directory in PATH.
func runShell(t *testing.T, tools, command string) {
	t.Helper()
	shell := exec.CommandContext(t.Context(), "sh", "-c", command)
	shell.Env = append(os.Environ(), "PATH="+tools+":"+os.Getenv("PATH"))
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// oneRecord returns the settings of an input that has one record.
func oneRecord(t *testing.T) string {
	t.Helper()
	return fmt.Sprintf("file: {path: %q, format: raw}", writeFile(t, "in.jsonl", `{"id":1}`+"\n"))
}

//tier:soak
func TestDoctorFindsKafkaPositionsWithOneReplica(t *testing.T) {
	t.Parallel()
	n, first := startWorkingNode(t), harness.StartKafka(t, harness.KafkaOptions{})
	routeTo := func(topic string) string {
		return fmt.Sprintf("input: {%s}, output: {kafka: {url: %q, topic: %s, transactions: true}}", oneRecord(t), first.Addr, topic)
	}

	n.runAll(map[string]string{"early": routeTo("single")})
	first.Join(t, 2, nil)
	first.ReplicatedTopic(t, "double", 2, map[string]*string{"min.insync.replicas": new("2")})
	n.wantWeak()

	n.runAll(map[string]string{"late": routeTo("double")})
	fixes := n.wantWeak("topic __mqb_positions is less durable than double, which it guards: it has 1 replica instead of 2, and min.insync.replicas 1 instead of 2")
	wantOutput(t, n.run("doctor"), 0, "warn durability kafka://"+first.Addr, fixes[0])

	runShell(t, harness.KafkaTools(t), fixes[0])
	n.wantWeak()
	harness.Eventually(t, time.Minute, func() error {
		topics, err := first.Admin(t).ListTopics(t.Context(), "__mqb_positions")
		for _, partition := range topics["__mqb_positions"].Partitions {
			if len(partition.ISR) != 2 {
				return fmt.Errorf("%+v", partition)
			}
		}

		return err
	})
}

// sqlRoutes have each kind of table that mqb creates for itself, except that of a sync.
func sqlRoutes(t *testing.T, url string) map[string]string {
	t.Helper()
	return map[string]string{
		"rows":   fmt.Sprintf(`input: {%s, middlewares: [deduplication: {store: output, key: "${payload:id}", ttl_seconds: 600}]}, output: {sqlx: {url: %q, table: items, columns: auto}}`, oneRecord(t), url),
		"keys":   fmt.Sprintf(`input: {%s, middlewares: [deduplication: {store: %q, key: "${payload:id}", ttl_seconds: 600}]}, output: null`, oneRecord(t), url),
		"stored": fmt.Sprintf(`input: {%s}, output: null, checkpoint_store: "%s/positions"`, oneRecord(t), url),
		"sums":   fmt.Sprintf(`input: {%s}, output: {null: {}, middlewares: [aggregate: {store: %q, key: "${payload:id}", expression: "1", into: n}]}`, oneRecord(t), url),
		"queued": fmt.Sprintf(`input: {%s}, output: null, delivery_mode: shared_outbox, outbox: {url: %q}`, oneRecord(t), url),
	}
}

//tier:soak
func TestDoctorFindsUnloggedTablesOfMqb(t *testing.T) {
	t.Parallel()
	n, server := startWorkingNode(t), harness.Postgres(t)
	source, url := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, source, "CREATE TABLE synced (id int PRIMARY KEY)")
	harness.PostgresExec(t, url, "CREATE TABLE items (id int); CREATE UNLOGGED TABLE unrelated (id int)")
	routes := sqlRoutes(t, url)
	routes["copy"] = fmt.Sprintf(`input: {sync: {url: %q}}, output: {sync: {url: %q}}`, source, url)
	n.runAll(routes)
	n.wantWeak()

	tables := []string{"mqb_checkpoints", "__mqb_inbox", "mqb_dedup_keys", "positions", "mqb_aggregate_sums", "__mqb_outbox", "__mqb_outbox_partitions", "__mqb_sync"}
	var texts []string
	for _, table := range tables {
		eventually(t, table+" exists", func() bool { return harness.PostgresValue[bool](t, url, "SELECT to_regclass($1) IS NOT NULL", table) })
		harness.PostgresExec(t, url, "ALTER TABLE "+table+" SET UNLOGGED")
		texts = append(texts, "table public."+table+" is unlogged")
	}

	// A crash empties the rows together with their positions and ids.
	harness.PostgresExec(t, url, "ALTER TABLE items SET UNLOGGED")
	n.wantWeak(texts[2:]...)
	harness.PostgresExec(t, url, "ALTER TABLE items SET LOGGED")

	for _, fix := range n.wantWeak(texts...) {
		harness.PostgresExec(t, url, fix)
	}

	n.wantWeak()
	wantOutput(t, n.run("delete", "copy", "--purge"), 0)
}

//tier:soak
func TestDoctorFindsMySQLTablesWithoutTransactions(t *testing.T) {
	t.Parallel()
	n, server, source := startWorkingNode(t), harness.StartMariaDB(t), harness.Postgres(t).NewDatabase(t)
	database := server.NewDatabase(t)
	conn := server.Connect(t, database)
	harness.PostgresExec(t, source, "CREATE TABLE synced (id int PRIMARY KEY)")
	harness.MariaDBExec(t, conn, "CREATE TABLE items (id int)")
	harness.MariaDBExec(t, conn, "CREATE TABLE unrelated (id int) ENGINE = MyISAM")
	routes := sqlRoutes(t, server.URL(database))
	routes["copy"] = fmt.Sprintf(`input: {sync: {url: %q}}, output: {sync: {url: %q}}`, source, server.URL(database))
	n.runAll(routes)
	n.wantWeak()

	// A route counts as running before its sync follows the log.
	for id := range 2 { // the first row may be copied, but the second one comes from the log
		harness.PostgresExec(t, source, fmt.Sprintf("INSERT INTO synced VALUES (%d)", id))
		harness.Eventually(t, 2*time.Minute, func() error {
			return conn.QueryRowContext(t.Context(), "SELECT id FROM synced WHERE id = ?", id).Scan(new(int))
		})
	}

	var texts []string
	for _, table := range []string{"__mqb_inbox", "mqb_aggregate_sums", "__mqb_outbox", "__mqb_outbox_partitions", "__mqb_sync"} {
		harness.Eventually(t, time.Minute, func() error {
			_, err := conn.ExecContext(t.Context(), "ALTER TABLE "+table+" ENGINE = Aria ROW_FORMAT = PAGE")
			return err
		})
		texts = append(texts, "."+table+" has the engine Aria")
	}

	for _, fix := range n.wantWeak(texts...) {
		harness.MariaDBExec(t, conn, fix)
	}

	n.wantWeak()

	// A sync that connects under this setting stops, and doctor would also name its unread slot.
	wantOutput(t, n.run("delete", "copy", "--purge"), 0)
	harness.MariaDBExec(t, conn, "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
	harness.MariaDBExec(t, conn, "ALTER TABLE __mqb_inbox ENGINE = Aria ROW_FORMAT = PAGE")
	for _, fix := range n.wantWeak(texts[0], "innodb_flush_log_at_trx_commit is 2") {
		harness.MariaDBExec(t, conn, fix)
	}

	n.wantWeak()
}

func TestDoctorFindsARedisThatForgetsKeys(t *testing.T) {
	t.Parallel()
	n, server := startWorkingNode(t), harness.StartRedis(t, "--appendonly", "no", "--maxmemory-policy", "allkeys-lru")
	n.runAll(map[string]string{
		"keys": fmt.Sprintf(`input: {%s, middlewares: [deduplication: {store: "%s/0", key: "${payload:id}", ttl_seconds: 600}]}, output: null`, oneRecord(t), server.URL()),
	})

	runShell(t, t.TempDir(), n.wantWeak("appendonly is no, and maxmemory-policy is allkeys-lru")[0])
	n.wantWeak()
}

//tier:soak
func TestASlotSurvivesAFailoverIfTheServerWaitsForItsStandbys(t *testing.T) {
	t.Parallel()
	n, server := startWorkingNode(t), harness.PostgresVersion(t, 18)
	url := server.NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE items (id int PRIMARY KEY); CREATE PUBLICATION items FOR TABLE items")
	start := func(slot string) (isFailover bool) {
		n.runAll(map[string]string{slot: fmt.Sprintf("input: {postgres_cdc: {url: %q, publication: items, slot_name: %s}}, output: null", url, slot)})
		return harness.PostgresValue[bool](t, url, "SELECT failover FROM pg_replication_slots WHERE slot_name = $1", slot)
	}

	harness.PostgresExec(t, url, "SELECT pg_create_logical_replication_slot('early', 'pgoutput')")
	if start("early") {
		t.Error("the user's slot was altered")
	}

	n.wantWeak()

	// No other test of this package uses this version, so the setting disturbs none.
	harness.PostgresExec(t, url, "SELECT pg_create_physical_replication_slot('standby', true)")
	harness.PostgresExec(t, url, "ALTER SYSTEM SET synchronized_standby_slots = 'standby'")
	harness.PostgresExec(t, url, "SELECT pg_reload_conf()")
	fixes := n.wantWeak("replication slot early is not copied to the standbys")
	if !start("late") {
		t.Error("the new slot is not a failover slot")
	}

	wantOutput(t, n.run("pause", "early"), 0)
	psql := exec.CommandContext(t.Context(), server.Program("psql"), url+"?replication=database", "-c", fixes[0])
	if out, err := psql.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", fixes[0], err, out)
	}

	n.wantWeak()
}
