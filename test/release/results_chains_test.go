//go:build servers

package release

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/testkit/stepgen"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Each group of chains runs in one process. Those that don't stop at a bad record have 100,000 records.
const (
	chainGroups    = 12
	chainsPerGroup = 50
	chainBatches   = 5
	chainBatchSize = 40
)

// chainPolicies has the on_error of each group in turn. Letters show most.
var chainPolicies = []string{"dlq", "drop", "dlq", "stop", "dlq", "dlq"}

// Hazard: a faster way to run steps changes a byte, an error or a counter, but only for some records in some chains.
func TestGeneratedChainsGiveWhatTheReleaseGave(t *testing.T) {
	release, present := filepath.Join(harness.BuildRelease(t, harness.LastRelease), "mqbctl"), programPath(t, "mqbctl")

	totals, stops, groupsRun := map[string]int{}, 0, 0
	for group := range chainGroups {
		onError := chainPolicies[group%len(chainPolicies)]
		t.Run(fmt.Sprint(group, "-", onError), func(t *testing.T) {
			dir := t.TempDir()
			routes := writeChains(t, dir, group*chainsPerGroup, onError)
			want, got := runChains(t, release, dir), runChains(t, present, dir)

			for _, name := range slices.Sorted(maps.Keys(routes)) {
				if gotLine, wantLine := firstDifference(got.routes[name], want.routes[name]); gotLine != wantLine {
					t.Errorf("%s\nthe release:  %s\nthis build:   %s", routes[name], wantLine, gotLine)
				}
			}

			if !maps.Equal(got.counters, want.counters) {
				t.Errorf("the counters are %v, and those of the release %v", got.counters, want.counters)
			}

			stops, groupsRun = stops+want.stops, groupsRun+1
			for name, count := range want.counters {
				totals[name] += count
			}
		})
	}

	if groupsRun < chainGroups { // -run has selected some
		return
	}

	t.Logf("%d routes stopped, and the counters are %v", stops, totals)
	if totals["read"] < 100_000 || stops < 50 {
		t.Error("too few records were read, or too few routes stopped")
	}

	for counter, minPercent := range map[string]int{"written": 50, "filtered": 8, "dead_lettered": 10, "dropped": 3} {
		if percent := 100 * totals[counter] / max(totals["read"], 1); percent < minPercent {
			t.Errorf("%d %% of the records were %s, want at least %d", percent, counter, minPercent)
		}
	}
}

// writeChains writes routes.yaml and the inputs, and returns the routes by name. The name has the seed.
func writeChains(t *testing.T, dir string, firstSeed int, onError string) map[string]string {
	routes := map[string]string{}
	for seed := firstSeed; seed < firstSeed+chainsPerGroup; seed++ {
		name, format, keys := fmt.Sprint("chain", seed), stepgen.JSON, []string{"raw", "raw", "normal", "strict_json", "csv", "csv", "raw"}[seed%7]
		if keys == "csv" {
			format = stepgen.CSV
		}

		chain := stepgen.New(uint64(seed), format, chainBatches, chainBatchSize) // #nosec G115 -- not negative
		records := string(bytes.Join(slices.Concat(chain.Batches...), []byte("\n")))
		fleettest.Write(t, dir, name+".in", strings.TrimPrefix(chain.Header+"\n", "\n")+records+"\n")

		// Each third chain continues on the output.
		cut := len(chain.Steps)
		if seed%3 == 0 {
			cut /= 2
		}

		// An envelope shows the metadata, but not the key.
		inputSteps, outputSteps := chain.Steps[:cut], slices.Clone(chain.Steps[cut:])
		if strings.Contains(strings.Join(chain.Steps, ""), "{set_key:") {
			outputSteps = append(outputSteps, `{set_metadata: {key: "${message:key | base64}"}}`)
		}

		if onError == "dlq" {
			outputSteps = append(outputSteps, fmt.Sprintf("{dlq: {endpoint: {file: {path: out/%s.letters, fsync: off}}}}", name))
		}

		routes[name] = fmt.Sprintf(chainRoute, name, onError, chainBatchSize, keys, strings.Join(inputSteps, ", "), strings.Join(outputSteps, ", "))
	}

	fleettest.Write(t, dir, "routes.yaml", "routes:"+strings.Join(slices.Sorted(maps.Values(routes)), "")+"\n")
	return routes
}

const chainRoute = `
  %[1]s:
    on_error: %s
    batch_size: %d
    input: {file: {path: %[1]s.in, format: %[4]s}, steps: [%s]}
    output: {file: {path: out/%[1]s.records, fsync: off}, steps: [%[6]s]}`

// chainResults is what one process did.
type chainResults struct {
	// routes has the error, the records and the letters of each route.
	routes map[string]string
	// counters has the sums of all routes.
	counters map[string]int
	stops    int
}

// chainMasks replace what differs between two runs, and the wording that has changed since the release.
// TestIDsOfFormat1NeverChange, TestALetterHasTheMillisecondsOfItsRefusal, TestAStopNamesTheLineOfItsRecordAndWhatToDo and
// TestAnErrorShowsTheDate pin what they hide.
var chainMasks = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`"(message_id|mq_bridge\.dlq\.timestamp_ms)":"[^"]*"`), `"$1":""`},
	// The release names the record that stops a route by its number instead of its line, and gives other advice.
	{regexp.MustCompile(`\.in: (record \d+ \(the first is 0\)|chain\d+\.in:\d+): `), ".in: "},
	{regexp.MustCompile(` \((send bad records to a dlq|fix the record or what refuses it), .*`), ""},
	// The release describes a refused date, and this build shows it.
	{regexp.MustCompile(`((?:parse|format)_date: field [^,\n]+? is) .+?(, which )`), "$1 VALUE$2"},
	{regexp.MustCompile(`(cast: field [^,\n]+? is) .+?(, which can't be converted to (date|timestamp))`), "$1 VALUE$2"},
}

// runChains runs the routes in dir from their beginning.
func runChains(t *testing.T, mqbctl, dir string) chainResults {
	out := filepath.Join(dir, "out")
	must(t, errors.Join(os.RemoveAll(out), os.Mkdir(out, 0o700)))

	ended := runPath(t, dir, nil, mqbctl, "run", "routes.yaml", "--data-dir", t.TempDir(), "-o", "json")
	var summary struct {
		Counters map[string]int
		Errors   []string
	}
	if err := json.Unmarshal([]byte(ended.stdout), &summary); err != nil {
		t.Fatalf("%s printed no summary: %v\n%s", mqbctl, err, ended.stderr)
	}

	results := chainResults{routes: map[string]string{}, counters: summary.Counters, stops: len(summary.Errors)}
	for _, message := range summary.Errors {
		name, _, _ := strings.Cut(strings.TrimPrefix(message, "route "), " ")
		if !strings.HasPrefix(name, "chain") {
			t.Fatalf("%s failed: %s", mqbctl, message)
		}

		results.routes[name] += message + "\n"
	}

	files := readTree(t, out)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		name, _, _ := strings.Cut(file, ".")
		results.routes[name] += string(files[file])
	}

	for name := range results.routes {
		for _, mask := range chainMasks {
			results.routes[name] = mask.pattern.ReplaceAllString(results.routes[name], mask.with)
		}
	}

	// It varies how far a route has read ahead when it stops.
	// TestAGrowingBatchStopsAtABadRecordAndCountsEachMessageOnce pins the counter.
	results.counters["read"] -= results.counters["returned"]
	delete(results.counters, "returned")

	return results
}

// firstDifference returns the first lines in which two texts differ, or two empty texts.
func firstDifference(a, b string) (lineA, lineB string) {
	for lineA == lineB && a+b != "" {
		lineA, a, _ = strings.Cut(a, "\n")
		lineB, b, _ = strings.Cut(b, "\n")
	}

	if lineA == lineB {
		return "", ""
	}

	return lineA, lineB
}
