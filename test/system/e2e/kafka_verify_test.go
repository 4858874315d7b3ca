//go:build servers

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// expectCtl runs mqbctl, and expects an exit code and texts in its output.
func expectCtl(t *testing.T, code int, args []string, texts ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), args...)
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(out), text) }) {
		t.Fatalf("%v ended with %d, want %d and %q:\n%s", args, cmd.ProcessState.ExitCode(), code, texts, out)
	}
}

func TestAMirrorIsProvedThroughAnyNode(t *testing.T) {
	t.Parallel()
	kafka, nodes := harness.Kafka(t), fleettest.New(t, fleettest.Hooks)
	topic := kafka.Topic(t, 1)
	target, group := topic+".copy", topic+".readers"
	kafka.ProduceN(t, topic, 0, 0, 100)
	fleettest.Start(t, nodes, "n1")
	fleettest.Must(t, nodes.Start("n2"))
	fleettest.Must(t, nodes.Active(t.Context(), 2))
	fleettest.Apply(t, nodes, fmt.Sprintf(`mirror:
  faithful_copy: true
  input: {kafka: {url: %[1]q, topic: %[2]s, group_id: %[2]s}}
  output: {kafka: {url: %[1]q, topic: %[3]s, transactions: true, groups: [%[4]s], headers: {via: mqb}}}`, kafka.Addr, topic, target, group))
	on := func(node string, args ...string) []string { return append(args, "--server", nodes.Addr(node)) }

	expectCtl(t, 0, on("n1", "verify", "mirror", "--patience", "1m"), "found 100 records equal in 1 partition: 0 differences")
	stop := testkit.Feed(t, time.Millisecond, func(n int) error {
		kafka.ProduceN(t, topic, 0, 100+n, 1)
		return nil
	})
	for _, node := range []string{"n1", "n2"} {
		expectCtl(t, 0, on(node, "verify", "mirror", "--patience", "1m"), "0 differences")
		expectCtl(t, 0, on(node, "verify", "mirror", "--quick", "--patience", "1m"), "no record between them: 0 differences")
	}

	stop()
	expectCtl(t, 0, on("n1", "verify", "mirror", "--patience", "1m"))
	expectCtl(t, 0, on("n1", "doctor"), "found no difference at the start of 1 partition")

	kafka.Produce(t, &kgo.Record{Topic: target, Value: []byte("a secret")})
	expectCtl(t, 1, on("n2", "verify", "mirror"), "the source doesn't have the record at offset", "add --moved")
	expectCtl(t, 0, on("n2", "verify", "mirror", "--moved"), "1 record of other producers")

	// An open transaction hides the records after it from the route.
	open := kafka.Client(t, kgo.TransactionalID(topic))
	fleettest.Must(t, open.BeginTransaction())
	fleettest.Must(t, open.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("open")}).FirstErr())
	expectCtl(t, 1, on("n1", "verify", "mirror", "--moved", "--patience", "0s"), "a transaction is open at offset", "could not be proved")
	fleettest.Must(t, open.EndTransaction(t.Context(), kgo.TryAbort))
	expectCtl(t, 0, on("n1", "verify", "mirror", "--moved", "--patience", "1m"))

	kafka.DeleteRecords(t, target, 0, 10)
	const loss = "the target lacks the oldest records, such as the one at offset 0 of the source"
	for _, node := range []string{"n1", "n2"} {
		expectCtl(t, 1, on(node, "verify", "mirror", "--moved"), topic+"-0: "+loss, "the copy is not whole")
		expectCtl(t, 0, on(node, "doctor"), loss)
	}
}

func TestABackupAndItsRestoreAreProvedFromAFile(t *testing.T) {
	t.Parallel()
	kafka, dir := harness.Kafka(t), t.TempDir()
	topic, folder := kafka.Topic(t, 2), filepath.Join(dir, "backup")
	kafka.ProduceN(t, topic, 0, 0, 30)
	kafka.Produce(t, &kgo.Record{Topic: topic, Partition: 1, Key: []byte{}, Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "null", Value: []byte{0xff}}}})
	write := func(name, url string) string {
		return fleettest.Write(t, dir, name+".yaml", fmt.Sprintf(`backup:
  faithful_copy: true
  input: {kafka: {url: %[1]q, topic: %[2]s, group_id: %[2]s}}
  output: {object_store: {url: "file://%[3]s/"}}
  roll: {records: 10, age: 100ms}
  batch_size: 10`, url, topic, folder))
	}

	backup, orphan := write("backup", kafka.Addr), write("orphan", fmt.Sprint("127.0.0.1:", harness.FreePort(t)))
	restore := fleettest.Write(t, dir, "restore.yaml", fmt.Sprintf(`restore:
  faithful_copy: true
  input: {object_store: {url: "file://%s/"}}
  output: {kafka: {url: %q, topic: "${metadata:mqb.src.topic}.restored", transactions: true}}`, folder, kafka.Addr))

	expectCtl(t, 1, []string{"verify", backup, "--patience", "0s"}, "the target lacks the records from offset 0")
	groups, err := kafka.Admin(t).ListGroups(t.Context())
	if _, missing := os.Stat(folder); missing == nil || err != nil || slices.Contains(groups.Groups(), topic) {
		t.Fatalf("the check has written something: %v, %v, %v", missing, groups.Groups(), err)
	}

	for _, file := range []string{backup, restore} {
		expectCtl(t, 0, []string{"run", file, "--data-dir", filepath.Join(dir, "state")})
		expectCtl(t, 0, []string{"verify", file}, "found 31 records equal in 2 partitions: 0 differences")
	}

	expectCtl(t, 0, []string{"verify", orphan, "--backup-only"}, "read 31 records in 2 partitions of the backup, without its source: 0 faults")

	parts, _ := filepath.Glob(filepath.Join(folder, "*", "*", "*", "part-*"))
	if len(parts) != 4 {
		t.Fatalf("the backup has the parts %q", parts)
	}

	fleettest.Must(t, os.Rename(parts[1], filepath.Join(dir, "part")))
	expectCtl(t, 1, []string{"verify", orphan, "--backup-only", "-o", "json"}, `"kind": "missing_part"`)
	expectCtl(t, 1, []string{"verify", backup}, "the target lacks the record at offset 10 of the source")

	// A changed value leaves valid lines, so only the checksum shows it.
	fleettest.Must(t, os.Rename(filepath.Join(dir, "part"), parts[1]))
	good, err := os.ReadFile(parts[1])
	fleettest.Must(t, errors.Join(err, os.WriteFile(parts[1], bytes.Replace(good, []byte(`"payload":"`), []byte(`"payload":"x`), 1), 0o600)))
	expectCtl(t, 1, []string{"verify", orphan, "--backup-only"}, "doesn't match the checksum")
	expectCtl(t, 1, []string{"run", restore, "--data-dir", filepath.Join(dir, "again")}, "doesn't match the checksum")
	fleettest.Must(t, os.Truncate(parts[1], 0)) // an empty object would accept a loss
	expectCtl(t, 1, []string{"run", restore, "--data-dir", filepath.Join(dir, "again")}, "doesn't match the checksum")
	fleettest.Must(t, os.WriteFile(parts[1], good, 0o600))

	// Only the parts of an earlier topic are checked, and they don't count as equal records.
	for _, name := range []string{topic, topic + ".restored"} {
		kafka.DeleteTopic(t, name)
		kafka.CreateTopic(t, name, 2)
	}

	kafka.ProduceN(t, topic, 0, 100, 5)
	for _, file := range []string{backup, restore} {
		state := []string{"--data-dir", filepath.Join(dir, "state")}
		expectCtl(t, 0, append([]string{"checkpoint", "reset", strings.TrimSuffix(filepath.Base(file), ".yaml"), "--yes"}, state...))
		expectCtl(t, 0, append([]string{"run", file}, state...))
		expectCtl(t, 0, []string{"verify", file}, "not compared in "+topic+"~v1", "found 5 records equal")
	}
}
