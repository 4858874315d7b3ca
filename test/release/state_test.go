//go:build servers

package release

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// stateRoot is the same on every machine, because stored routes and copy ids contain paths.
const stateRoot = "/tmp/mqb-release"

// The input has firstRecords when the release is killed, and allRecords afterwards.
const firstRecords, allRecords = 30, 60

const fixtureSuffix = ".tar.gz"

// The parts of a fixture.
const (
	filesPrefix    = "files/"   // the directory of the scenario after the kill
	serversPrefix  = "servers/" // a dump of each server
	resultsPrefix  = "results/" // the outputs after the release has continued to the end
	identitiesName = "identities.json"
)

// Hazard: after an upgrade, a route stops at its old state, or writes other bytes or ids.
func TestStateOfTheReleaseContinuesToTheEnd(t *testing.T) {
	lockStateRoot(t)
	testScenarios(t, nil)
}

// testScenarios tests or records the scenarios that need servers. Without kinds, it takes the others.
func testScenarios(t *testing.T, kinds serverKinds) {
	all := scenarios()
	isSelected := func(s scenario) bool { return (len(s.serverNames()) > 0) == (kinds != nil) }
	if *recordInto != "" {
		for _, s := range all {
			if isSelected(s) && strings.HasSuffix(*recordInto, s.onlyRelease) {
				t.Run(s.name, func(t *testing.T) { recordScenario(t, s, kinds) })
			}
		}

		return
	}

	// An older release lacks the scenarios of later features.
	isRecorded := map[string]bool{}
	for _, release := range releases(t) {
		paths, err := filepath.Glob(filepath.Join(release, "state", "*"+fixtureSuffix))
		must(t, err)
		for _, path := range paths {
			isRecorded[fixtureName(path)] = true
		}

		t.Run(filepath.Base(release), func(t *testing.T) {
			for _, path := range paths {
				i := slices.IndexFunc(all, func(s scenario) bool { return s.name == fixtureName(path) })
				if i < 0 {
					t.Errorf("%s has no scenario", path)
				} else if isSelected(all[i]) {
					t.Run(all[i].name, func(t *testing.T) { testFixture(t, path, all[i], kinds) })
				}
			}
		})
	}

	for _, s := range all {
		if !isRecorded[s.name] {
			t.Errorf("no release has the scenario %s (record it with test/release/record.sh)", s.name)
		}
	}
}

func fixtureName(path string) string { return strings.TrimSuffix(filepath.Base(path), fixtureSuffix) }

func testFixture(t *testing.T, path string, s scenario, kinds serverKinds) {
	t.Parallel()
	recorded := readFixture(t, path)
	compareResults(t, newSite(t, s, kinds).continueFrom(recorded), recorded.below(resultsPrefix))
}

// recordScenario kills the release and saves its state. Then the same release continues from
// the saved state, which gives the results of a run without an upgrade.
func recordScenario(t *testing.T, s scenario, kinds serverKinds) {
	t.Parallel()
	var recorded fixture
	isSaved := t.Run("kill", func(t *testing.T) { recorded = newSite(t, s, kinds).interrupt() })
	if !isSaved {
		return
	}

	t.Run("continue", func(t *testing.T) {
		recorded.add(resultsPrefix, newSite(t, s, kinds).continueFrom(recorded))
		recorded.write(t, filepath.Join(*recordInto, "state", s.name+fixtureSuffix))
	})
}

// lockStateRoot waits until no other test process uses stateRoot and the fixed addresses.
func lockStateRoot(t *testing.T) {
	lock, err := os.Open(stateRoot + ".lock") // it may belong to another user
	if os.IsNotExist(err) {
		lock, err = os.OpenFile(stateRoot+".lock", os.O_CREATE|os.O_RDONLY, 0o644)
	}

	must(t, err)
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	must(t, os.RemoveAll(stateRoot))
	must(t, os.Mkdir(stateRoot, 0o700))
	t.Cleanup(func() {
		_ = os.RemoveAll(stateRoot)
		_ = lock.Close()
	})
}

// site is the directory and the databases of a scenario. They are empty at first.
type site struct {
	scenario
	t       *testing.T
	dir     string
	servers map[string]server
}

func newSite(t *testing.T, s scenario, kinds serverKinds) *site {
	at := &site{scenario: s, t: t, dir: filepath.Join(stateRoot, s.name), servers: map[string]server{}}
	must(t, os.Mkdir(at.dir, 0o700))
	t.Cleanup(func() { _ = os.RemoveAll(at.dir) })

	for _, name := range s.serverNames() {
		at.servers[name] = kinds[name](t, s.name)
	}

	return at
}

// expand replaces $DIR, $DATABASE, and the names of servers such as $POSTGRES.
func (s *site) expand(text string) string {
	pairs := []string{"$DIR", s.dir, "$DATABASE", databaseName(s.name)}
	for name, server := range s.servers {
		pairs = append(pairs, "$"+name, server.url())
	}

	return strings.NewReplacer(pairs...).Replace(text)
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// interrupt runs the scenario up to its hook, adds the rest of the input, and returns the state.
func (s *site) interrupt() fixture {
	t := s.t
	for file, statements := range s.sqlBefore {
		harness.SQLiteExec(t, s.path(file), statements)
	}

	s.addInput(1, firstRecords)
	if s.route != "" {
		fleettest.Write(t, s.dir, "route.yaml", s.expand(s.route))
	}

	switch {
	case s.begin != nil:
		s.begin(s)
	case s.onNode:
		s.interruptNode()
	case s.hook == "":
		s.runCommand(0, nil)
	default:
		s.runCommand(-1, killAt(s.hook))
	}

	s.addInput(firstRecords+1, allRecords)
	for file, statements := range s.sqlAfter {
		harness.SQLiteExec(t, s.path(file), statements)
	}

	identities, err := json.Marshal(s.identities())
	must(t, err)

	recorded := fixture{identitiesName: identities}
	recorded.add(filesPrefix, readTree(t, s.dir))
	for name, server := range s.servers {
		recorded[serversPrefix+name] = server.dump(t)
	}

	s.checkStored(recorded)
	return recorded
}

// checkStored fails if the kill missed the state that the scenario is about.
func (s *site) checkStored(recorded fixture) {
	var stored []byte
	for name, data := range recorded {
		if strings.HasPrefix(name, serversPrefix) {
			data = readableDump(data)
		}

		if !strings.Contains(name, "/raft/") { // its log also has replaced values
			stored = append(stored, data...)
		}
	}

	for _, dir := range s.raftDirs() {
		stored = append(stored, rewriteRaft(s.t, dir, func(value []byte) []byte { return value })...)
	}

	for _, field := range encodedField.FindAllSubmatch(stored, -1) {
		stored, _ = base64.StdEncoding.AppendDecode(stored, field[2]) // a database may have split it
	}

	for _, pattern := range s.stores {
		if !regexp.MustCompile(pattern).Match(stored) {
			s.t.Errorf("the state has no %s; its records are\n%s", pattern, slices.Concat(recordPattern.FindAll(stored, -1)...))
		}
	}
}

// continueFrom restores a state, runs the scenario to its end, and returns its outputs.
func (s *site) continueFrom(recorded fixture) fixture {
	t := s.t
	recorded.below(filesPrefix).writeTree(t, s.dir)
	var before map[string]string
	must(t, json.Unmarshal(recorded[identitiesName], &before))

	moved := newRelocator(t, before, s.identities())
	for name, server := range s.servers {
		server.restore(t, recorded[serversPrefix+name], moved.apply)
	}

	if s.viaBackup {
		if got := runProgram(t, s.dir, nil, "mqbd", "restore", "--name", nodeName, "--data-dir", nodeName, "backup"); got.code != 0 {
			t.Fatalf("restore: %+v", got)
		}
	}

	if len(before) > 0 {
		s.relocateFiles(moved)
	}

	results := fixture{}
	switch {
	case s.resume != nil:
		s.resume(s, results)
	case s.onNode:
		f := s.newFleet()
		must(t, f.Start(nodeName))
		fleettest.Done(t, f, 1, deadline)
		f.StopAll()
	default:
		s.runCommand(0, []string{"SIDE=right"}, "--resume")
	}

	results.add("", s.results())
	if !s.hasNoRecords {
		s.checkRecords(results)
	}

	return results
}

// runCommand runs the route or the copy. Only a copy gets copyFlags.
func (s *site) runCommand(wantCode int, env []string, copyFlags ...string) {
	args := []string{"run", "route.yaml"}
	if s.copy != nil {
		args = append([]string{"copy"}, copyFlags...)
		args = append(args, s.copy...)
	}

	s.ctl(wantCode, append([]string{"SIDE=left"}, env...), args...)
}

// ownRun returns the arguments that run NAME.yaml with a data directory of the same name.
func ownRun(name string) []string { return []string{"run", name + ".yaml", "--data-dir", name} }

func killAt(hook string) []string { return []string{"MQB_HOOK=" + hook + "=kill"} }

// ctl expands the arguments, runs mqbctl, and checks its exit code.
func (s *site) ctl(wantCode int, env []string, args ...string) {
	s.t.Helper()
	if got := runProgram(s.t, s.dir, env, "mqbctl", lists.Map(args, s.expand)...); got.code != wantCode {
		s.t.Fatalf("mqbctl %q ended with %d, want %d\n%s%s", args, got.code, wantCode, got.stdout, got.stderr)
	}
}

const nodeName = "n1"

func (s *site) newFleet() *fleet.Fleet {
	f := fleettest.New(s.t, fleettest.Hooks)
	must(s.t, os.MkdirAll(s.path(nodeName), 0o700))
	f.Args, f.Coordinator = []string{"--data-dir", s.path(nodeName)}, s.expand(s.coordinator)
	return f
}

func (s *site) interruptNode() {
	t, f := s.t, s.newFleet()
	env, fired := fleettest.Hooked(t, s.hook+"=hang")
	must(t, f.Start(nodeName, env...))
	fleettest.Apply(t, f, s.expand(s.route))
	fleettest.AwaitFile(t, fired, deadline)

	if s.viaBackup {
		_, err := f.Ctl(t.Context(), "backup", "-o", s.path("backup"))
		must(t, err)
	}

	f.Kill(nodeName)
	if s.viaBackup {
		must(t, os.RemoveAll(s.path(nodeName)))
	}
}

// addInput appends records to the input. Records 41 to 60 repeat the keys of the first twenty.
func (s *site) addInput(first, last int) {
	var text strings.Builder
	for id := first; id <= last; id++ {
		key, kind := id%distinctKeys, []string{"even", "odd"}[id%2]
		payload := fmt.Sprintf(`{"id":%d,"key":%d,"kind":%q,"price":%d.50,"note":"note-%d. \"é\"","day":"2026-01-31","to":{"city":"Graz"}}`, id, key, kind, id, id)
		switch s.input {
		case "in.db":
			fmt.Fprintf(&text, "INSERT INTO source (id, payload) VALUES (%d, '%s');", id, payload)
		case "in.csv":
			if id == 1 {
				text.WriteString("id,kind,note\n")
			}

			fmt.Fprintf(&text, "%d,%s,\"note-%d. \"\"é\"\"\"\n", id, kind, id)
		default:
			text.WriteString(payload + "\n")
		}
	}

	if s.input == "in.db" {
		harness.SQLiteExec(s.t, s.path(s.input), "CREATE TABLE IF NOT EXISTS source (id integer PRIMARY KEY AUTOINCREMENT, payload text, locked_until text);"+text.String())
		return
	}

	file, err := os.OpenFile(s.path(cmp.Or(s.input, "in.jsonl")), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(s.t, err)
	defer file.Close()

	_, err = file.WriteString(text.String())
	must(s.t, err)
}
