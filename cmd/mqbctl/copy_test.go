package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/copycmd"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// copyFiles runs copy with --data-dir dir.
func copyFiles(t *testing.T, dir string, args ...string) (run.Summary, result) {
	t.Helper()
	r := mqbctl(t, "", append([]string{"copy", "-o", "json", "--data-dir", filepath.Join(dir, "state")}, args...)...)
	var s run.Summary
	if r.code == 0 {
		if err := json.Unmarshal([]byte(r.out), &s); err != nil {
			t.Fatalf("%v: %+v", err, r)
		}
	}

	return s, r
}

func csvFile(t *testing.T, dir string, n int) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("id,name\n")
	for i := range n {
		fmt.Fprintf(&b, "%d,x%d\n", i, i)
	}

	path := filepath.Join(dir, "in.csv")
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	return path
}

// readLines returns the records of all parts, in order.
func readLines(t *testing.T, dir string) []string {
	t.Helper()
	parts, err := filepath.Glob(filepath.Join(dir, "part-*"))
	if err != nil {
		t.Fatal(err)
	}

	var all bytes.Buffer
	for _, p := range parts {
		text, err := os.ReadFile(p)
		if err != nil {
			t.Fatal(err)
		}

		all.Write(text)
	}

	return strings.Split(strings.TrimSuffix(all.String(), "\n"), "\n")
}

// Regression: a very short copy could end before mqbctl waited for its end, and was then
// not reported as complete.
//
//tier:all
func TestCopyDrainOfAGoodCopyExitsWithZero(t *testing.T) {
	t.Parallel()
	for n := range 20 {
		dir := t.TempDir()
		s, r := copyFiles(t, dir, csvFile(t, dir, n), filepath.Join(dir, "out")+"/", "--drain")
		if r.code != 0 || s.Records != int64(n) || r.err != "" {
			t.Fatalf("%d records: %+v %+v", n, s, r)
		}

		if _, err := os.Stat(filepath.Join(dir, "state")); !os.IsNotExist(err) {
			t.Errorf("a complete copy left its state behind: %v", err)
		}
	}
}

func TestCopyFilterAndMiddlewaresOfTheURI(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, r := copyFiles(t, dir, csvFile(t, dir, 100)+"|filter?id >= 50", filepath.Join(dir, "out")+"/?format=raw", "--filter", "id < 60")
	if r.code != 0 || s.Records != 10 || s.Counters.Filtered != 90 {
		t.Fatalf("%+v %+v", s, r)
	}

	if got := readLines(t, filepath.Join(dir, "out")); len(got) != 10 || got[0] != `{"id":"50","name":"x50"}` {
		t.Errorf("%q", got)
	}
}

// The position after a limited copy is the one after its last record, so that --resume
// neither skips nor repeats records.
func TestCopyLimitEndsAfterExactlyNRecordsAndResumeGoesOnBehindThem(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in, out := csvFile(t, dir, 5000), filepath.Join(dir, "out")+"/"
	for _, want := range []int64{1, 1500, 1023, 1025, 1451, 0} {
		limit := max(want, 1)
		if want == 1451 {
			limit = 4000
		}

		s, r := copyFiles(t, dir, in, out, "--resume", "--limit", fmt.Sprint(limit), "--batch-size", "100")
		if r.code != 0 || s.Records != want || !strings.Contains(r.err, "the state of this copy is in") {
			t.Fatalf("want %d: %+v %+v", want, s, r)
		}
	}

	got := readLines(t, out)
	if len(got) != 5000 {
		t.Fatalf("%d lines", len(got))
	}

	for i, l := range got {
		if want := fmt.Sprintf(`{"id":"%d","name":"x%d"}`, i, i); l != want {
			t.Fatalf("line %d: %s", i, l)
		}
	}
}

// Files that an earlier run read and deleted are done from the start. They must not count
// in place of files that are not read yet.
func TestCopyOfFilesThatAreDeletedGoesOnUntilTheLastOne(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := filepath.Join(dir, "in")
	for round, files := range [][]string{{"a", "b", "c", "d"}, {"e", "f"}, {"g"}} {
		for _, name := range files {
			sub := filepath.Join(in, name)
			if err := os.MkdirAll(sub, 0o700); err != nil {
				t.Fatal(err)
			}

			csvFile(t, sub, 20_000)
		}

		s, r := copyFiles(t, dir, "file:"+filepath.Join(in, "*", "in.csv")+"?format=csv&delete=true", filepath.Join(dir, "out")+"/", "--resume")
		if r.code != 0 || s.Records != int64(20_000*len(files)) {
			t.Errorf("round %d: %+v %+v", round, s, r)
		}

		if left, _ := filepath.Glob(filepath.Join(in, "*", "in.csv")); len(left) > 0 {
			t.Errorf("round %d: %q are still there", round, left)
		}
	}
}

// The limit is for the whole copy, not for each partition.
func TestCopyLimitIsSharedByAllFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i := range 4 {
		sub := filepath.Join(dir, fmt.Sprint(i))
		if err := os.Mkdir(sub, 0o700); err != nil {
			t.Fatal(err)
		}

		csvFile(t, sub, 500)
	}

	s, r := copyFiles(t, dir, filepath.Join(dir, "*", "in.csv"), filepath.Join(dir, "out")+"/", "--limit", "777", "--batch-size", "50")
	if r.code != 0 || s.Records != 777 || len(readLines(t, filepath.Join(dir, "out"))) != 777 {
		t.Errorf("%+v %+v", s, r)
	}
}

func TestCopyStartsOverWithoutResume(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := csvFile(t, dir, 10)
	for range 2 {
		if s, r := copyFiles(t, dir, in, "null:"); r.code != 0 || s.Records != 10 {
			t.Fatalf("%+v %+v", s, r)
		}
	}

	for _, want := range []int64{10, 0} {
		if s, r := copyFiles(t, dir, in, "null:", "--resume"); r.code != 0 || s.Records != want {
			t.Fatalf("want %d: %+v %+v", want, s, r)
		}
	}

	// A copy with another filter has its own position.
	if s, r := copyFiles(t, dir, in, "null:", "--resume", "--filter", "id > 3"); r.code != 0 || s.Records != 6 {
		t.Errorf("%+v %+v", s, r)
	}
}

// poolReader always has records, but needs memory for them.
type poolReader struct {
	connectors.Reader
	pool *message.Pool
}

func (r poolReader) Read(ctx context.Context) (*message.Batch, error) { return r.pool.Get(ctx) }

// Hazard: a slow output holds all memory, and the copy ends with success before its input does.
func TestCopyWaitDoesNotCountTheWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := message.NewBudget(1024)
		held, _ := budget.TryAcquire(1024)
		time.AfterFunc(time.Minute, held.Release)

		share := budget.Share()
		r := copycmd.BoundedReader{Reader: poolReader{pool: message.NewPool(share, 1024)}, Bounds: copycmd.NewBounds(0, time.Second, false), Budget: share}
		if _, err := r.Read(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

//tier:all
func TestCopyWaitEndsWhenNothingCame(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, r := copyFiles(t, dir, csvFile(t, dir, 10), "null:", "--wait", "2s")
	if r.code != 0 || s.Records != 10 || s.Seconds < 2 {
		t.Errorf("%+v %+v", s, r)
	}
}

// If a copy fails, the message names the record and says how to continue.
func TestCopyOfABadRecordExitsWithOneAndResumesBehindWhatWasGood(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := filepath.Join(dir, "in.csv")
	if err := os.WriteFile(in, []byte("id,name\n1,a\n2,\xff\n3,d\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	_, r := copyFiles(t, dir, in, filepath.Join(dir, "out")+"/")
	if r.code != 1 || !strings.Contains(r.err, "in.csv:3") || !strings.Contains(r.err, "--resume to continue") {
		t.Errorf("%+v", r)
	}
}

// closedPort returns an address without a listener.
func closedPort(t *testing.T) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))
}

// If nothing was delivered, an unreachable system ends the copy soon. The message shows the
// connection error, not a timeout.
//
//tier:all
func TestCopyToOrFromADeadPortFailsInSecondsWithTheRealCause(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in, port := csvFile(t, dir, 10), closedPort(t)
	for _, uris := range [][2]string{
		{in, "postgres://u:geheim@" + port + "/d?table=t"},
		{"kafka://" + port + "/t", "null:"},
	} {
		_, r := copyFiles(t, dir, uris[0], uris[1], "--drain", "--connect-timeout", "3s")
		if r.code != 4 || !strings.Contains(r.err, "within 3s") || !strings.Contains(r.err, "connection refused") || strings.Contains(r.err, "geheim") {
			t.Errorf("%v: %+v", uris, r)
		}
	}
}

// A permanent error ends the copy at once, and the message shows only that error.
//
//tier:all
func TestAMisconfiguredEndpointEndsAtOnceAndDoesNotReconnectForEver(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	_, r := copyFiles(t, dir, csvFile(t, dir, 10), file+"/", "--connect-timeout", "1h")
	if r.code == 0 || !strings.Contains(r.err, "director") {
		t.Errorf("%+v", r)
	}

	// Regression: a copy that follows its input retried for more than a minute.
	_, r = copyFiles(t, dir, csvFile(t, dir, 10), file+"/", "--drain=false", "--connect-timeout", "1s")
	if r.code == 0 || !strings.Contains(r.err, "director") {
		t.Errorf("following: %+v", r)
	}

	_, r = copyFiles(t, dir, filepath.Join(dir, "absent.csv"), filepath.Join(dir, "out")+"/", "--connect-timeout", "1h")
	if !strings.Contains(r.err, "absent.csv") {
		t.Errorf("absent: %+v", r)
	}
}

// BenchmarkBoundGivingUp bounds how long a user waits for a command that can't succeed.
func BenchmarkBoundGivingUp(b *testing.B) {
	b.Chdir(b.TempDir())
	for _, name := range []string{"in.csv", "file"} {
		if err := os.WriteFile(name, []byte("id\n1\n"), 0o600); err != nil {
			b.Fatal(err)
		}
	}

	port := fmt.Sprintf("127.0.0.1:%d", harness.FreePort(b))
	for _, c := range []struct {
		name, command, want string
		bound               time.Duration
	}{
		{"dead output", "copy in.csv postgres://u@" + port + "/d?table=t --connect-timeout 3s --data-dir state", "connection refused", 25 * time.Second},
		{"dead input", "copy kafka://" + port + "/t null: --connect-timeout 3s --data-dir state", "connection refused", 25 * time.Second},
		{"wrong output", "copy in.csv file/ --drain=false --connect-timeout 1s --data-dir state", "director", 10 * time.Second},
		{"completion", "__complete --server " + port + " pause o", "ShellCompDirectiveNoFileComp", 5 * time.Second},
	} {
		b.Run(c.name, func(b *testing.B) {
			var printed strings.Builder
			for b.Loop() {
				execute(b.Context(), strings.Fields(c.command), strings.NewReader(""), &printed, &printed)
			}

			if took := b.Elapsed() / time.Duration(b.N); took > c.bound || !strings.Contains(printed.String(), c.want) {
				b.Errorf("took %v, want %q within %v: %s", took, c.want, c.bound, &printed)
			}
		})
	}
}

func TestCopyUsage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := csvFile(t, dir, 1)
	if err := os.Symlink(in, filepath.Join(dir, "link.csv")); err != nil {
		t.Fatal(err)
	}

	for want, args := range map[string][]string{
		"needs a source and a destination": {in},
		"unexpected argument x":            {"--from", in, "null:", "x"},
		"--dlq and DST must differ":        {in, filepath.Join(dir, "x"), "--dlq", filepath.Join(dir, "x")},
		"--resume and --no-resume":         {in, "null:", "--resume", "--no-resume"},
		"--limit must not be negative":     {in, "null:", "--limit", "-1"},
		"did you mean --filter?":           {in, "null:", "--filtr", "id > 1"},
		"is a directory: write":            {in, dir},
		"are the same file":                {in, filepath.Join(dir, "link.csv")},
		"--wait and --drain=false exclude": {in, "null:", "--wait", "1s", "--drain=false"},
		"invalid argument":                 {in, "null:", "--wait", "soon"},
		"--resume: a memory topic":         {"memory:t", "null:", "--resume"},
		`unknown scheme "kafak"`:           {"kafak://h/t", "null:"},
		`did you mean "format"`:            {in + "?fromat=csv", "null:"},
	} {
		if _, r := copyFiles(t, dir, args...); r.code == 0 || r.code == 1 || !strings.Contains(r.err, want) {
			t.Errorf("%v: %+v", args, r)
		}
	}

	if s, r := copyFiles(t, dir, "--to", "null:", in); r.code != 0 || s.Records != 1 {
		t.Errorf("--to: %+v", r)
	}
}

// The output of --print-config is a valid configuration without passwords.
func TestCopyPrintsItsConfigurationWithSecretsMasked(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := csvFile(t, dir, 3)
	r := mqbctl(t, "", "copy", in, filepath.Join(dir, "out")+"/", "--print-config")
	if r.code != 0 {
		t.Fatalf("%+v", r)
	}

	file := filepath.Join(dir, "routes.yaml")
	if err := os.WriteFile(file, []byte(r.out), 0o600); err != nil {
		t.Fatal(err)
	}

	if s, r := runFile(t, file, dir); r.code != 0 || s.Records != 3 {
		t.Errorf("%+v %+v", s, r)
	}

	r = mqbctl(t, "", "copy", in, "postgres://u:geheim@h/d?table=t&sslpassword=geheim2&passfile=x", "--print-config")
	if r.code != 0 || strings.Contains(r.out+r.err, "geheim") || !strings.Contains(r.err, "secrets are masked") {
		t.Errorf("%+v", r)
	}
}

// load_mode needs no --drain, since the load ends with its input.
func TestACopyThatReplacesATableCanBeRepeated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in, file := csvFile(t, dir, 3), filepath.Join(dir, "t.db")
	to := "sqlite://" + file + "?mode=rwc&table=t&columns=auto&auto_create_table=true&load_mode=replace"
	for range 2 {
		if r := mqbctl(t, "", "copy", in, to, "--data-dir", filepath.Join(dir, "state")); r.code != 0 {
			t.Fatalf("%+v", r)
		}

		if n := harness.SQLiteValue[int](t, file, "SELECT count(*) FROM t"); n != 3 {
			t.Errorf("%d rows, want 3", n)
		}
	}

	if r := mqbctl(t, "", "copy", in, to, "--drain=false"); r.code == 0 || !strings.Contains(r.err, "load_mode commits the load when the input ends") {
		t.Errorf("%+v", r)
	}
}

func TestStepsAfterADashNeedTwoDashesAndTheHintSaysSo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	source, destination := csvFile(t, dir, 2), "-|filter?id<0|otel"
	if r := mqbctl(t, "", "copy", source, destination); r.code == 0 || !strings.Contains(r.err, "needs -- before it") {
		t.Errorf("without --: %+v", r)
	}

	r := mqbctl(t, "", "copy", "--data-dir", filepath.Join(dir, "state"), "--", source, destination)
	if r.code != 0 || !strings.Contains(r.err, "warning: otel: has no effect") {
		t.Errorf("with --: %+v", r)
	}
}

func TestTheURIsInTheHelpOfCopyAreValid(t *testing.T) {
	t.Parallel()
	in, found := csvFile(t, t.TempDir(), 1), 0
	for line := range strings.Lines(mqbctl(t, "", "help", "copy").out) {
		uri, _, _ := strings.Cut(strings.TrimPrefix(line, "  "), " ")
		if !strings.HasPrefix(line, "  ") || !strings.Contains(uri, "://") {
			continue
		}

		found++
		if r := mqbctl(t, "", "copy", in, strings.TrimSuffix(uri, ","), "--print-config"); r.code != 0 {
			t.Errorf("%s: %+v", uri, r)
		}
	}

	if found == 0 {
		t.Error("the help has no URI")
	}
}
