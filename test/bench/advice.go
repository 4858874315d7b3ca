package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	adviceWarmUp, adviceWindow = 3 * time.Second, 5 * time.Second
	advicePatience             = 2 * time.Minute
	// leastGain is how much faster the advice must make a route.
	leastGain = 1.3
)

// slowRoute has one bottleneck. In its spec, FILES, SERVICE and DATABASE stand for the addresses.
type slowRoute struct {
	kind, spec string
	files      int
	memory     int // MiB
}

var slowRoutes = []slowRoute{
	{kind: "input", spec: `batch_size: 64, partitions: 1, input: {sqlx: {url: DATABASE, table: distant, delete_after_read: true}}, output: {"null": {}}`},
	{kind: "steps", files: 1, spec: "batch_size: 10, concurrency: 1, input: {FILES, steps: [lookup: {from: {http: {url: SERVICE/slow/lookup}}, into: x}]}, output: {http: {url: SERVICE/out}}"},
	{kind: "output", files: 1, spec: "batch_size: 200, input: {FILES}, output: {http: {url: SERVICE/slow/out, batch_concurrency: 20}}"},
	{kind: "connection", files: 24, spec: "batch_size: 20, input: {FILES}, " +
		"output: {sqlx: {url: DATABASE, table: slow, columns: auto, max_connections: 10}, steps: [buffer: {max_messages: 20, max_delay_ms: 20}]}"},
	{kind: "memory", files: 100, memory: 16, spec: "batch_size: 1, input: {FILES}, output: {http: {url: SERVICE/slow/out}}"},
	{kind: "limiter", files: 1, spec: "input: {FILES, steps: [limiter: {messages_per_second: 100}]}, output: {http: {url: SERVICE/out}}"},
}

// In this database, each claim from the queue distant and each row of slow take some time.
const slowDatabase = `CREATE TABLE distant (id bigint PRIMARY KEY, payload bytea, locked_until timestamptz);
	INSERT INTO distant SELECT generate_series(1, 150000), '{}';
	CREATE FUNCTION travel() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.4); RETURN NULL; END $$;
	CREATE TRIGGER travel AFTER UPDATE ON distant EXECUTE FUNCTION travel();
	CREATE TABLE slow (id bigint); CREATE SEQUENCE written;
	CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.02), nextval('written'); RETURN new; END $$;
	CREATE TRIGGER pause BEFORE INSERT ON slow FOR EACH ROW EXECUTE FUNCTION pause()`

// measureAdvice builds each bottleneck, and measures the route without and with the change that mqb advises.
func (w *work) measureAdvice(ctx context.Context) (failed error) {
	head := "\n| waits for | share | mqb advises | records/s before | after | ratio |\n|---|---|---|---|---|---|\n"
	for _, slow := range slowRoutes {
		if !isSelected("advice") && !isSelected("advice-"+slow.kind) {
			continue
		}

		fmt.Print(head)
		head = ""

		if err := w.followAdvice(ctx, slow); err != nil {
			failed = errors.Join(failed, fmt.Errorf("advice-%s: %w", slow.kind, err))
		}
	}

	return failed
}

func (w *work) followAdvice(ctx context.Context, slow slowRoute) error {
	servers := &program{ctx: ctx}
	defer servers.runCleanups()

	trial, err := newAdviceTrial(servers, w.fenced, &slow)
	if err != nil {
		return err
	}

	if err := trial.change(ctx, slow, "apply FILE"); err != nil {
		return err
	}

	found, err := trial.awaitBottleneck(ctx)
	if err != nil {
		return err
	}

	advised, summary, command := slow.withAdvice(found.Next)
	if found.Kind != slow.kind || advised == slow {
		return fmt.Errorf("mqb says: %s %s", found.Cause, found.Next)
	}

	var rates [2][]float64
	for range *runs {
		for i, variant := range []slowRoute{slow, advised} {
			if err := trial.change(ctx, variant, command); err != nil {
				return err
			}

			rates[i] = append(rates[i], trial.measureRate(ctx))
		}
	}

	before, after := spreadOf(rates[0]), spreadOf(rates[1])
	fmt.Printf("| %s | %.0f%% | %s | %v | %v | %.1f |\n", found.Kind, 100*found.Shares[found.Kind], summary, before, after, after.median/before.median)
	if before.median == 0 || after.median < leastGain*before.median {
		return fmt.Errorf("want at least %v times the rate", leastGain)
	}

	return nil
}

var (
	advisedKey     = regexp.MustCompile(`(?i)raise (\w+) of the \w+(?: from \d+ to (\d+))?`)
	advisedCommand = regexp.MustCompile("`mqbctl (.*?)`")
)

// withAdvice returns the route as advised, and the arguments of mqbctl that apply it. If the advice has no number, it takes
// four times the value.
func (r slowRoute) withAdvice(advice string) (_ slowRoute, summary, command string) {
	if strings.Contains(advice, "higher --memory") {
		r.memory *= 4
		return r, fmt.Sprintf("--memory %dMiB", r.memory), ""
	}

	key, quoted := advisedKey.FindStringSubmatch(advice), advisedCommand.FindStringSubmatch(advice)
	if key == nil || quoted == nil {
		return r, "", ""
	}

	r.spec = regexp.MustCompile(`\b`+key[1]+`: \d+`).ReplaceAllStringFunc(r.spec, func(setting string) string {
		value, _ := strconv.Atoi(strings.TrimPrefix(setting, key[1]+": "))
		summary = key[1] + ": " + cmp.Or(key[2], strconv.Itoa(4*value))

		return summary
	})

	return r, summary, quoted[1]
}

// adviceTrial is a node with one route.
type adviceTrial struct {
	node    *fleet.Fleet
	current slowRoute // zero before the node starts
	// countWritten rises with each record. It asks the servers, since the status of a route is seconds old.
	countWritten func() int64
}

// newAdviceTrial starts the servers of a route, and puts their addresses into its spec.
func newAdviceTrial(servers *program, bin string, slow *slowRoute) (*adviceTrial, error) {
	var requests atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/slow/") {
			_ = wait.Sleep(r.Context(), 200*time.Millisecond)
		}

		if strings.HasSuffix(r.URL.Path, "/out") {
			requests.Add(1)
		}

		_, _ = io.WriteString(w, "{}")
	}))
	servers.Cleanup(service.Close)

	trial := &adviceTrial{countWritten: requests.Load}
	database := ""
	if strings.Contains(slow.spec, "DATABASE") {
		database = harness.StartPostgres(servers, "fsync=off").URL("postgres")
		harness.PostgresExec(servers, database, slowDatabase)
		trial.countWritten = func() int64 {
			return harness.PostgresValue[int64](servers, database, "SELECT last_value - (SELECT count(*) FROM distant) FROM written")
		}
	}

	folder := servers.TempDir()
	for i := range slow.files {
		if err := os.WriteFile(filepath.Join(folder, fmt.Sprint(i, ".jsonl")), []byte(strings.Repeat(`{"id":1}`+"\n", 200_000)), 0o600); err != nil {
			return nil, err
		}
	}

	files := fmt.Sprintf(`file: {path: "%s/*.jsonl", format: raw}`, folder)
	slow.spec = strings.NewReplacer("FILES", files, "SERVICE", service.URL, "DATABASE", strconv.Quote(database)).Replace(slow.spec)
	trial.node = &fleet.Fleet{Bin: bin, Dir: servers.TempDir(), TTL: time.Minute, NewPort: func() int { return harness.FreePort(servers) }}
	servers.Cleanup(trial.node.KillAll)

	return trial, nil
}

// change starts the node again if its memory differs, and runs a command of mqbctl if the spec does.
func (t *adviceTrial) change(ctx context.Context, next slowRoute, command string) error {
	last := t.current
	t.current = next

	if last.spec == "" || last.memory != next.memory {
		t.node.StopAll()
		t.node.Args = []string{"--memory", fmt.Sprint(cmp.Or(next.memory, 128), "MiB")}
		if err := errors.Join(t.node.Start("n1"), t.node.Voters(ctx, 1)); err != nil {
			return err
		}
	}

	if last.spec != next.spec {
		path := filepath.Join(t.node.Dir, "route.yaml")
		if err := os.WriteFile(path, []byte("slow: {"+next.spec+"}\n"), 0o600); err != nil {
			return err
		}

		if _, err := t.node.Ctl(ctx, strings.Fields(strings.Replace(command, "FILE", path, 1))...); err != nil {
			return err
		}
	}

	// The runs of the earlier version first write what they have read.
	changed := time.Now()
	return fleet.Eventually(ctx, advicePatience, func() error {
		var listed api.Leases
		err := t.get(ctx, "/v1/leases", &listed)
		for _, partition := range listed.Leases {
			if partition.State != "running" || last.spec != "" && last != next && partition.Since.Before(changed.Add(-time.Second)) {
				return fmt.Errorf("%s is %s: %s", partition.Partition, partition.State, partition.Reason)
			}
		}

		return err
	})
}

func (t *adviceTrial) get(ctx context.Context, path string, answer any) error {
	text, err := t.node.Get(ctx, path)
	if err != nil {
		return err
	}

	return json.Unmarshal(text, answer)
}

func (t *adviceTrial) awaitBottleneck(ctx context.Context) (*api.Bottleneck, error) {
	var route api.Route
	err := fleet.Eventually(ctx, advicePatience, func() error {
		if err := t.get(ctx, "/v1/routes/slow", &route); err != nil || route.Bottleneck != nil {
			return err
		}

		return fmt.Errorf("mqb names no bottleneck: %+v", route)
	})

	return route.Bottleneck, err
}

// measureRate returns the records per second.
func (t *adviceTrial) measureRate(ctx context.Context) float64 {
	_ = wait.Sleep(ctx, adviceWarmUp)
	before, began := t.countWritten(), time.Now()
	_ = wait.Sleep(ctx, adviceWindow)

	return float64(t.countWritten()-before) / time.Since(began).Seconds()
}
