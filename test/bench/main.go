// Bench measures the figures in docs/performance.md:
//   - the throughput of mqbctl run, compared with a build without fencing and, with -peers,
//     with other programs that do the same work
//   - what five ordinary steps cost, on flat and nested records and on captured changes
//   - how much steps gain from spare CPUs, and what a busy route leaves to its neighbor
//   - how fast a webhook answers beside a bad neighbor, and what receivers that are down cost the others
//   - how much faster a route gets with the change that mqb advises
//   - the cost of fencing, as the product reports it
//   - mqbctl sync, compared with pg_dump and with a subscription
//   - the cost of planning and of an idle cluster at scale
//   - how the CPU time grows with the number of files, keys and routes
//   - what a node needs for many partitions, how fast it reads one hot partition among them, and
//     how fast it mirrors them, compared with MirrorMaker 2
//   - how fast it mirrors a whole Kafka cluster, and what its consumers repeat, compared with the same
//   - how much throughput three more nodes add
//   - what many nodes cost while they are idle and in an outage, and what each keeps of the others' partitions
//   - how long a partition writes nothing during a failover and a drain
//
// The variants of a job take turns, since absolute figures depend on the load of the machine.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/mqbridge/mqb/test/harness"
)

const defaultRows = 1_000_000

var (
	runs   = flag.Int("n", 5, "number of timed runs per variant")
	rows   = flag.Int("rows", defaultRows, "rows in the test data; Kafka jobs without peers use six times as many")
	moves  = flag.Int("moves", 30, "number of kills, of freezes and of drains in the failover benchmark")
	only   = flag.String("only", "", "benchmarks to run, separated by commas: "+strings.Join(kindNames[:fromSystem], ", ")+", kafka-parts, kafka-avro, postgres-changes, mysql-changes, outbox-sqlite, outbox-postgres, csv-parquet, csv-parquet-zstd, parquet-jsonl, five-jsonl, five-csv, five-kafka, five-nested, five-mixed, five-changes, steps, steps-cheap, steps-neighbor, script-jsonl, script-csv, webhooks, "+systemNames()+", sync (or one of "+syncJobNames()+"), scale, nodes (or nodes-routes, nodes-kafka, nodes-bucket, nodes-capture; these need root), growth (or one of its jobs, such as growth-copy), partitions (or one of "+partitionJobNames()+"), partitions-hot (or partitions-hot-postgres, partitions-hot-kafka), partitions-mirror, kafka-cluster, kafka-cluster-zstd, kafka-verify, age (or age-idle, age-deleted), neighbors (or one, such as neighbors-locked), advice (or one, such as advice-connection), many-nodes, foreign-partitions or failover (or failover-raft, failover-etcd); NAME-long uses ten times the rows, and NAME:ROWS replaces -rows for one job, or sets the larger number of partitions, or that of topics or nodes (default: all, and jsonl-long)")
	built  = flag.String("bin", "", "directory with the programs to measure, such as those of an older commit (default: build them)")
	before = flag.String("before", "", "directory with the programs of an older commit, which take turns with these in place of the other variants")
	names  peerNames
)

func main() {
	flag.Var(&names, "peers", "also run other programs, which are installed in the test cache: -peers for all, or for example -peers=mqbridge,duckdb of "+strings.Join(peerNames(nil).allNames(), ", "))
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := runBenchmarks(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func isSelected(name string) bool {
	if *only == "" {
		return !strings.HasSuffix(name, "-long") || name == "jsonl-long"
	}

	_, found := selection[name]
	return found
}

// selection has the names of -only, with the rows of each.
var selection = map[string]int{}

// givenSizes has the numbers of those names of -only that have one.
var givenSizes = map[string]int{}

func parseSelection() error {
	for item := range strings.FieldsFuncSeq(*only, func(r rune) bool { return r == ',' }) {
		name, size, hasSize := strings.Cut(item, ":")
		count := *rows
		if hasSize {
			var err error
			if count, err = strconv.Atoi(size); err != nil || count < 1 {
				return fmt.Errorf("-only %s: the rows must be a positive number", item)
			}

			givenSizes[name] = count
		}

		selection[name] = count
	}

	return nil
}

// rowsOf returns the rows of a job. group is the name that selects it with others, or "".
func rowsOf(name, group string) int { return cmp.Or(selection[name], selection[group], *rows) }

// jobTitle adds the number of rows to a job's title, unless it is the default.
func (w *work) jobTitle(name string) string {
	if w.rows == defaultRows {
		return name
	}

	return fmt.Sprintf("%s, %g million rows", name, float64(w.rows)/1e6)
}

func runBenchmarks(ctx context.Context) error {
	if err := parseSelection(); err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "mqb-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	w := work{dir: dir, fenced: *built, open: *built}
	if *built == "" {
		w.fenced, w.open = filepath.Join(dir, "bin"), filepath.Join(dir, "bin-unfenced")
		if err := errors.Join(buildPrograms(ctx, w.fenced, ""), buildPrograms(ctx, w.open, "mqbnofence")); err != nil {
			return err
		}
	}

	defer w.stopServers()
	installed, err := names.installPeers(ctx)
	if err != nil {
		return err
	}

	fmt.Printf("%s, %d CPUs, %s\n\n%s\n", cpuModel(), runtime.NumCPU(), runtime.Version(), tableHead)
	left, failed := w.runJobs(ctx, installed)
	printLeft(left)
	w.stopServers() // idle servers would take CPU from the rest

	// A job that fails or is over its limit doesn't keep the others from running.
	failed = errors.Join(failed, w.measureSync(ctx))
	if isSelected("scale") {
		failed = errors.Join(failed, w.measureScale(ctx))
	}

	return errors.Join(failed, w.measureMoves(ctx), w.measureGrowth(ctx), w.measurePartitions(ctx, installed), w.measureAge(ctx), w.measureNodes(ctx),
		w.measureRaces(ctx), w.measureNeighbors(ctx), w.measureAdvice(ctx), w.measureManyNodes(ctx))
}

// measureMoves runs the failover benchmark with the selected coordinators.
func (w *work) measureMoves(ctx context.Context) (failed error) {
	raft, etcd := isSelected("failover") || isSelected("failover-raft"), isSelected("failover") || isSelected("failover-etcd")
	if raft || etcd {
		fmt.Printf("\n| move, TTL %v | partitions moved | standstill s, median [min..max] |\n|---|---|---|\n", failoverTTL)
	}

	if raft {
		failed = w.measureFailover(ctx, *moves, "raft", "")
	}

	if etcd {
		servers := &program{ctx: ctx}
		defer servers.runCleanups()
		failed = errors.Join(failed, w.measureFailover(ctx, *moves, "etcd, 3 members", harness.Etcd(servers, 3).URL()))
	}

	return failed
}

// runJobs runs the selected jobs. It returns the jobs that peers cannot do.
func (w *work) runJobs(ctx context.Context, peers []peer) (left []skippedJob, failed error) {
	type entry struct {
		name string
		make func(context.Context) (job, error)
		// alone means that no peer runs. The job then has six times the rows, so that a run
		// takes several seconds.
		alone bool
	}
	var list []entry
	for k := csvToJSONL; k <= jsonlZstdToJSONL; k++ {
		list = append(list, entry{name: k.String(), make: w.fileJob(k)})
	}

	list = append(list,
		entry{name: kafkaToJSONL.String(), make: w.kafkaFiles(kafkaToJSONL, "Kafka → JSONL")},
		entry{name: kafkaProjected.String(), make: w.kafkaFiles(kafkaProjected, "Kafka → JSONL, 4 columns of 7")},
		entry{name: jsonlToKafka.String(), make: w.toKafka},
		entry{name: "postgres-changes", make: w.changesToKafka(startPostgresShop)},
		entry{name: "mysql-changes", make: w.changesToKafka(startMySQLShop)},
		entry{name: kafkaToKafka.String(), make: w.kafkaToKafka},
		entry{name: "outbox-sqlite", make: w.sqliteOutbox},
		entry{name: "outbox-postgres", make: w.postgresOutbox},
		entry{name: jsonlCopied.String(), make: w.jsonlPostgres(jsonlCopied, "JSONL → PostgreSQL, COPY")},
		entry{name: tableCopied.String(), make: w.copyTable},
		entry{name: tableToJSONL.String(), make: w.exportTable},
		entry{name: jsonlUpserted.String(), make: w.jsonlPostgres(jsonlUpserted, "JSONL → PostgreSQL, upsert by id")},
		entry{name: "kafka-parts", make: w.kafkaFiles(kafkaToJSONL, "Kafka → parts"), alone: true},
		entry{name: "kafka-avro", make: w.avroToJSONL, alone: true},
		entry{name: "csv-parquet", make: w.csvToParquet("snappy")},
		entry{name: "csv-parquet-zstd", make: w.csvToParquet("zstd")},
		entry{name: "parquet-jsonl", make: w.parquetToJSONL},
		entry{name: "five-jsonl", make: w.fiveFromJSONL},
		entry{name: "five-csv", make: w.fiveFromCSV},
		entry{name: "five-kafka", make: w.fiveFromKafka},
		entry{name: "five-nested", make: w.fiveFromNested("five steps on nested fields", sale.nestedJSON, nestedPaths.Replace(fiveSteps))},
		entry{name: "five-mixed", make: w.fiveFromNested("five steps beside nested fields", sale.mixedJSON, fiveSteps)},
		entry{name: "five-changes", make: w.fiveFromChanges},
		entry{name: "steps", make: w.stepsJob("JSONL → JSONL, steps with and without spare CPUs", ordinarySteps)},
		entry{name: "steps-cheap", make: w.stepsJob("JSONL → JSONL, a cheap step", "[{remove_key: {}}]"), alone: true},
		entry{name: "steps-neighbor", make: w.neighborJob},
		entry{name: "script-jsonl", make: w.scriptJob("JSONL → JSONL, reshaped by a script", "raw")},
		entry{name: "script-csv", make: w.scriptJob("CSV → JSONL, reshaped by a script", "csv")},
		entry{name: "webhooks", make: w.webhooksJob},
		entry{name: kafkaCopied.String(), make: w.kafkaPostgres, alone: true},
	)
	for _, s := range systems {
		if s.isInput {
			list = append(list, entry{name: s.name + "-jsonl", make: w.fromSystem(s)})
		}

		list = append(list, entry{name: "jsonl-" + s.name, make: w.toSystem(s)})
	}

	for _, e := range list {
		for _, long := range []bool{false, true} {
			name, factor := e.name, 1
			w.peers = peers
			if e.alone {
				factor, w.peers = 6, nil
			}

			if long {
				name, factor, w.peers = name+"-long", 10*factor, nil
			}

			if !isSelected(name) || ctx.Err() != nil {
				continue
			}

			w.rows = factor * rowsOf(name, "")
			skipped, err := runJob(ctx, e.make)
			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			}

			left = append(left, skipped...)
		}
	}

	return left, errors.Join(failed, ctx.Err())
}

// runJob prints the results of a job. It returns the peers that cannot do it.
func runJob(ctx context.Context, newJob func(context.Context) (job, error)) ([]skippedJob, error) {
	j, err := newJob(ctx)
	if err != nil {
		return nil, err
	}

	if j.stop != nil {
		defer j.stop()
	}

	results, err := j.runVariants(ctx, *runs)
	for _, r := range results {
		fmt.Println(r)
	}

	return j.left, err
}

// printLeft prints the jobs that peers cannot do, with one line per reason.
func printLeft(left []skippedJob) {
	jobs := map[skippedJob][]string{}
	var order []skippedJob
	for _, l := range left {
		key := skippedJob{peer: l.peer, why: l.why}
		if jobs[key] == nil {
			order = append(order, key)
		}

		jobs[key] = append(jobs[key], l.job)
	}

	if len(order) > 0 {
		fmt.Printf("\n| peer | left out of | why |\n|---|---|---|\n")
	}

	for _, l := range order {
		fmt.Printf("| %s | %s | %s |\n", l.peer, strings.Join(jobs[l], "; "), l.why)
	}
}

func buildPrograms(ctx context.Context, dir, tags string) error {
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags", tags, "-o", dir+"/", "./cmd/mqbd", "./cmd/mqbctl")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

func cpuModel() string {
	data, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(data)) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == "model name" {
			return strings.TrimSpace(v)
		}
	}

	return runtime.GOARCH
}

// fenceCost reads the summary of mqbctl run. It returns how much of the run time writers waited
// for claims and commits, in percent.
func fenceCost(out string) (float64, bool) {
	var v struct {
		Fence float64 `json:"fence_seconds"`
		Run   float64 `json:"run_seconds"`
	}
	if json.Unmarshal([]byte(out), &v) != nil || v.Run == 0 {
		return 0, false
	}

	return 100 * v.Fence / v.Run, true
}
