//go:build servers && soak

package age

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// tryRemedies follows the manual. Afterwards, nothing that the table lists is left, and new routes work.
func (y *year) tryRemedies(table growthTable) {
	for _, node := range y.drained {
		y.ctl("nodes", "remove", node, "--yes")
	}

	y.deleteManifests()
	y.addFiles("kept", 1, "")
	y.writeLog()
	y.awaitArrivals()

	for _, route := range []string{"drops", "feed", "objects", "logs", "hooks", "kept"} {
		y.ctl("delete", route, "--purge")
	}

	y.deleteManifests()
	y.pruneCheckpoints()
	for name, left := range y.readState() {
		// All replays of a route share one record.
		if table.lists(name) && (name != checkpointTable || left.count > 1) {
			y.t.Errorf("%s still has %v after its remedy", name, left)
		}
	}

	y.await("the transactional ids have expired", func() error {
		if ids := y.transactionalIDs(); len(ids) > 0 {
			return fmt.Errorf("%d are left", len(ids))
		}

		return nil
	})
	y.startAfresh()
}

func (y *year) deleteManifests() {
	for _, output := range []string{y.lake.dir, filepath.Join(y.dir, "parts")} {
		fleettest.Must(y.t, os.RemoveAll(filepath.Join(output, receipts)))
	}
}

func (y *year) pruneCheckpoints() {
	var pruned struct{ Prefixes []string }
	answer, err := y.nodes.Ctl(y.t.Context(), "checkpoint", "prune", "-o", "json")
	fleettest.Must(y.t, errors.Join(err, json.Unmarshal(answer, &pruned)))

	inKafka := slices.Collect(maps.Keys(y.kafkaRecords()))
	for _, prefix := range pruned.Prefixes {
		harness.PostgresExec(y.t, y.database, y.recipe("DELETE FROM", prefix))
		if !slices.ContainsFunc(inKafka, func(key string) bool { return strings.HasPrefix(key, prefix) }) {
			continue
		}

		if out, err := exec.CommandContext(y.t.Context(), "sh", "-c", y.recipe("for partition", prefix)).CombinedOutput(); err != nil {
			y.t.Fatalf("write tombstones: %v\n%s", err, out)
		}
	}
}

// recipe returns the manual's block of code that has a beginning, for a prefix of checkpoint records.
func (y *year) recipe(beginning, prefix string) string {
	block := regexp.MustCompile("(?ms)^(" + beginning + ".*?)^```").FindStringSubmatch(readManual(y.t))
	if block == nil {
		y.t.Fatalf("%s has no code that begins with %q", manualPage, beginning)
	}

	return strings.NewReplacer("mqb/k3xq7d2mfa5tw6zp/", prefix, "broker:9092", y.kafka.Addr).Replace(block[1])
}

func (y *year) startAfresh() {
	// New routes would read the files again that are still there.
	for _, folder := range []string{"objects", "logs"} {
		fleettest.Must(y.t, os.RemoveAll(filepath.Join(y.dir, folder)))
		fleettest.Must(y.t, os.Mkdir(filepath.Join(y.dir, folder), 0o755))
	}

	y.apply(changingSpecs)
	y.sendHooks()
	y.sendDailyFile()
	y.addFiles("feed", 1, "")
	y.addFiles("objects", 1, "")
	y.awaitArrivals()
	y.checkArrivals()
}
