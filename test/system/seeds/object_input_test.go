//go:build servers

package seeds

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestObjectsSpreadOverTheNodesAndResumeInside(t *testing.T) {
	t.Parallel()
	const objects, rows = 9, 1000
	server, database := harness.S3(t), harness.Postgres(t).NewDatabase(t)
	bucket := server.NewBucket(t)
	harness.PostgresExec(t, database, "CREATE TABLE orders (id int)")

	f := fleettest.New(t, fleettest.Hooks)
	hook, fired := fleettest.Hooked(t, "tx.committed=kill")
	fleettest.Must(t, f.Start("n1"))
	fleettest.Must(t, f.Start("n2"))
	fleettest.Must(t, f.Start("n3", hook...))
	fleettest.Members(t, f, 3)
	fleettest.Apply(t, f, strings.NewReplacer("${BUCKET_URL}", server.URL(bucket+"/orders"), "${DATABASE_URL}", database).Replace(readText(t, "objects-to-postgres.yaml")))

	var doomed string
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "each node has a partition", func(leases fleet.Leases) bool {
		if i := slices.IndexFunc(leases, func(l fleet.Lease) bool { return l.Owner == "n3" }); i >= 0 {
			doomed = leases[i].Partition
		}

		return leases.Count("", "n1") == 1 && leases.Count("", "n2") == 1 && leases.Count("", "n3") == 1
	}))

	// Each object sorts before those that exist.
	for i := range objects {
		text := []byte("id\n")
		for id := range rows {
			text = fmt.Appendln(text, i*rows+id)
		}

		_, err := server.Client(t, bucket).API.PutObject(t.Context(), &s3.PutObjectInput{
			Bucket: &bucket, Key: new(fmt.Sprintf("orders/%d.csv", objects-i)), Body: strings.NewReader(string(text)),
		})
		fleettest.Must(t, err)
	}

	fleettest.AwaitFile(t, fired, time.Minute)
	f.Kill("n3")

	var resumed fleet.Lease
	fleettest.Must(t, f.Until(t.Context(), 2*time.Minute, "all rows are committed", func(leases fleet.Leases) bool {
		total := 0
		for _, l := range leases {
			var position int
			_, _ = fmt.Sscanf(l.Position, "%d", &position) // it may have none yet
			if total += position; l.Partition == doomed {
				resumed = l
			}
		}

		return total >= objects*rows && resumed.Owner != "n3" && leases.Count("done", "") == 3
	}))

	expect(t, "rows, and distinct ones", harness.PostgresValue[string](t, database, "SELECT count(*) || ' ' || count(DISTINCT id) FROM orders"), "9000 9000")
	if t.Logf("the next owner: %+v", resumed); resumed.Counters["read"]%rows == 0 {
		t.Error("the next owner did not begin inside an object")
	}
}

func TestACopyReadsBackWhatACopyWrote(t *testing.T) {
	t.Parallel()
	server, dir := harness.S3(t), t.TempDir()
	bucket := server.NewBucket(t)
	runCopy := func(from, to string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), "copy", from, to, "--batch-size", "7")
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}

	var text []byte
	for id := range 100 {
		text = fmt.Appendf(text, "{\"id\":%d}\n", id)
	}

	fleettest.Write(t, dir, "in.jsonl", string(text))
	key := "&encryption.key=" + strings.Repeat("A", 43) + "%3D"
	for _, nameBy := range []string{"write_time", "source_position"} {
		runCopy("in.jsonl", server.URL(bucket+"/"+nameBy)+key+"&compression=zstd&name_by="+nameBy)
		runCopy(server.URL(bucket+"/"+nameBy)+key, nameBy+".jsonl")

		got, err := os.ReadFile(filepath.Join(dir, nameBy+".jsonl"))
		fleettest.Must(t, err)
		expect(t, nameBy, string(got), string(text))
	}
}
