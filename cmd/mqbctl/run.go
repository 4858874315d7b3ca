package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/memory"
	"github.com/mqbridge/mqb/internal/heap"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/logging"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// runDrain is how long an interrupted run may take to commit its records.
const runDrain = 10 * time.Second

// defaultDataDir is the state directory, relative to the working directory.
const defaultDataDir = ".mqb"

// runOptions are the flags that run and copy share.
type runOptions struct {
	dataDir        string
	follow         bool
	memory         string
	position       string
	logLevel       string
	connectTimeout time.Duration
}

func (o *runOptions) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.dataDir, "data-dir", defaultDataDir, "`directory` for positions and other state")
	cmd.Flags().StringVar(&o.memory, "memory", route.Bytes(message.DefaultBudget).String(), "maximum `size` of all messages in memory")
}

func (c *cli) runCommand() *cobra.Command {
	var o runOptions
	cmd := &cobra.Command{
		Use:   "run FILE",
		Short: "Run the routes of a file without a cluster",
		Long: `Run the routes of a file in this process, without a cluster. The command ends when it
has read all inputs to their end. With --follow, it waits for new records instead.

Positions are kept in --data-dir. To continue after an interrupt, run the same command
again. To read records again, use mqbctl checkpoint reset or set with --data-dir.`,
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.runFile(cmd.Context(), args[0], o) },
	}
	o.addFlags(cmd)
	cmd.Flags().BoolVar(&o.follow, "follow", false, "wait for new records at the end of the input")
	cmd.Flags().StringVar(&o.position, "position", "", positionUsage)
	cmd.Flags().StringVar(&o.logLevel, "log-level", "", "debug, info, warn or error (default: warn with --follow, else no log)")
	cmd.Flags().DurationVar(&o.connectTimeout, "connect-timeout", 0, "give up if a system is unreachable for this long before anything was delivered (default: give_up_after of the route; never with --follow)")
	return cmd
}

func (c *cli) runFile(ctx context.Context, path string, o runOptions) error {
	name, text, err := c.readFile(path)
	if err != nil {
		return err
	}

	j := job{
		name: name, text: text, options: o, registry: builtin.Registry(),
		resume: "run the same command again to continue",
		env:    os.LookupEnv, overrides: route.OverridesFrom(os.Environ()),
		continued: hasState(o.dataDir),
	}
	if o.logLevel == "" && !o.follow {
		// The summary says what stopped a run that ends by itself.
		j.options.logLevel = "off"
	}

	_, err = c.runJob(ctx, j)
	return err
}

// job describes a run of the embedded node.
type job struct {
	name      string // the file's name, for messages
	text      []byte
	options   runOptions
	registry  *connectors.Registry
	env       route.LookupEnv
	overrides []route.Override
	// fresh deletes the positions of earlier runs.
	fresh bool
	// continued: the directory has positions of earlier runs.
	continued bool
	// summary receives the result; nil is standard output.
	summary io.Writer
	// resume is the hint for continuing an incomplete job.
	resume string
	// hidden is a generated route name, which progress lines leave out.
	hidden string
	// sample is a command that shows a record of the input; "" if there is none.
	sample string
	// onApplied is called when the routes are stored, and before they run. It may be nil.
	onApplied func() error
}

// runJob runs a job until it ends. moved reports whether it read any records.
func (c *cli) runJob(ctx context.Context, j job) (moved bool, err error) {
	started := time.Now()
	scr := newScreen(c.err)
	inner := *c
	c = &inner
	c.err = scr
	if j.summary != nil {
		c.out = j.summary
	}

	log, level, err := c.newLogger(j.options.logLevel)
	if err != nil {
		return false, err
	}

	budget, err := route.ParseBytes(j.options.memory)
	if err != nil {
		return false, &api.Error{Message: "--memory: " + err.Error(), Code: api.CodeUsage}
	}

	slog.SetDefault(log)
	heap.Limit(int64(budget))
	list, warnings, err := catalog.Explain(j.registry, j.text, j.name, j.env, j.overrides)
	if err != nil {
		return false, err
	}

	if j.hidden != "" {
		// The user of a copy has never seen the file and the route that warnings name.
		place := regexp.MustCompile(`^` + regexp.QuoteMeta(j.name) + `:\d+:\d+: (route \S+: )?`)
		warnings = lists.Map(warnings, func(warning string) string { return place.ReplaceAllString(warning, "") })
	}

	c.warn(warnings)
	l := &localRun{
		cli: c, job: j, log: log, level: level, started: started, follow: j.options.follow, screen: scr,
		expected: map[string][]string{},
	}
	node, err := l.openNode(ctx, int64(budget))
	if err != nil {
		return false, err
	}
	defer node.Close()

	l.env, l.catalog, l.intakes = node.Env(), node.Catalog(), intakesOf(list)
	l.linked = linkedRoutes(l.env.Scope, list)
	if err := l.applyRoutes(ctx, node.Catalog(), list); err != nil {
		return false, err
	}

	l.rollAges = rollAgesOf(j.registry, list)
	if j.onApplied != nil {
		if err := j.onApplied(); err != nil {
			return false, err
		}
	}

	if err := l.checkEndpoints(ctx, list); err != nil {
		return false, err
	}

	l.reportGuarantees(list)
	read, err := l.runNode(ctx, node)
	return read > 0, err
}

// newLogger creates a logger for standard error that samples repeated messages.
func (c *cli) newLogger(name string) (*slog.Logger, *slog.LevelVar, error) {
	level := new(slog.LevelVar)
	level.Set(slog.LevelWarn)
	if name == "off" {
		level.Set(slog.LevelError)
		return slog.New(logging.Notes(slog.DiscardHandler, c.err)), level, nil
	}

	if name != "" {
		if err := level.UnmarshalText([]byte(name)); err != nil {
			return nil, nil, &api.Error{Message: "--log-level: " + err.Error(), Code: api.CodeUsage}
		}
	}

	h := slog.NewTextHandler(c.err, &slog.HandlerOptions{Level: level})
	return slog.New(logging.Notes(logging.Sample(h, logging.Interval, nil), c.err)), level, nil
}

// localRun runs a job in an embedded node.
type localRun struct {
	*cli
	job
	log     *slog.Logger
	level   *slog.LevelVar // of log
	env     connectors.Env
	started time.Time
	follow  bool
	screen  *screen
	// expected has the names of the partitions that each route must complete.
	expected map[string][]string
	linked   map[string]memory.Link   // by route
	intakes  []string                 // the routes with an outbox
	rollAges map[string]time.Duration // see progress
	catalog  *catalog.Catalog

	mu       sync.Mutex
	draining bool
	left     []actors.Run // partitions that stopped while draining
}

// reportGuarantees names the guarantee of each route on standard error. A copy only logs it, and so does a run
// whose output a program reads.
func (l *localRun) reportGuarantees(list []catalog.Explanation) {
	for _, e := range list {
		switch {
		case !e.Spec.Enabled || e.Spec.IsDrainer():
		case l.hidden != "" || l.format == "json" || l.format == "yaml":
			l.log.Info("route starts", "route", e.Spec.Name, "guarantee", e.Inference.Guarantee)
		default:
			fmt.Fprintf(l.err, "route %s: %s\n", e.Spec.Name, e.Inference.Guarantee)
		}
	}
}

func (l *localRun) openNode(ctx context.Context, memory int64) (*host.Node, error) {
	dir := l.options.dataDir
	node, err := host.Open(ctx, host.Config{
		Registry: l.registry, DataDir: cmp.Or(dir, "."), Memory: memory, Log: l.log, OnLeave: l.onPartitionLeft, NamesFlags: true,
	})
	if shared, ok := errors.AsType[*host.NotAloneError](err); ok {
		return nil, &api.Error{
			Message: fmt.Sprintf("--data-dir %s: %v", dir, shared.Err), Code: api.CodeFailed,
			Hint: "run and copy cannot use the directory of an mqbd node; choose another --data-dir",
		}
	}

	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("--data-dir: %w", err)
	}

	return node, err
}

func (l *localRun) runNode(ctx context.Context, node *host.Node) (read int64, err error) {
	hard := context.WithoutCancel(ctx)
	node.Run(hard)
	tree, err := node.Actors()
	if err != nil {
		return 0, err
	}

	sum, end := l.watchProgress(ctx, node, tree)
	// If all partitions have ended, they have committed, so there is nothing to drain.
	if end != allEnded {
		drained := l.drainNode(hard, node, tree)
		if end != neverConnected || drained.Read > 0 {
			sum = drained
		}
	}

	_ = node.Close() // the positions are durable already
	return sum.Read, l.reportResult(sum, end)
}

// drainNode stops the node and returns a summary that includes its last commits.
func (l *localRun) drainNode(ctx context.Context, node *host.Node, tree *actors.Node) summary {
	ctx, cancel := context.WithTimeout(ctx, runDrain)
	defer cancel()
	// The only node leaves, so warnings that its partitions are unassigned are expected.
	if l.options.logLevel == "" {
		l.level.Set(slog.LevelError)
	}

	l.mu.Lock()
	l.draining = true
	l.mu.Unlock()
	if err := node.HandOver(ctx); err != nil {
		fmt.Fprintln(l.err, "warning: some records were not committed and will be read again:", err)
	}

	last := map[partitionKey]actors.Run{}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range append(tree.Runs(), l.left...) {
		last[partitionKey{r.Status.Route, r.Status.Partition}] = r
	}

	return l.summarize(slices.Collect(maps.Values(last)))
}

// onPartitionLeft keeps the final counts of a partition that stopped.
func (l *localRun) onPartitionLeft(r actors.Run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draining {
		l.left = append(l.left, r)
	}
}

// endReason is the reason why a run ended.
type endReason int

const (
	allEnded       endReason = iota // each partition is done or stopped with an error
	interrupted                     // the user interrupted it
	neverConnected                  // nothing was delivered within --connect-timeout
)

// awaitTurns waits while the queue of partitions that have yet to start gets shorter, because the run
// can't end before it is empty. After a second, it also returns if the next progress line is due.
func awaitTurns(ctx context.Context, tree *actors.Node, lineDue time.Time) {
	began := time.Now()
	for last := tree.Waiting(); last > 0 && (time.Since(began) < time.Second || time.Now().Before(lineDue)); {
		if wait.Sleep(ctx, wait.Rest(4*last)) != nil {
			return
		}

		waiting := tree.Waiting()
		if waiting >= last {
			return
		}

		last = waiting
	}
}

// watchProgress shows progress until the run ends.
func (l *localRun) watchProgress(ctx context.Context, node *host.Node, tree *actors.Node) (s summary, end endReason) {
	p := newProgress(l.screen, l.started)
	p.hidden, p.follows, p.rollAges = l.hidden, l.follow, l.rollAges
	ticker := time.NewTicker(progressTerminal)
	defer ticker.Stop()
	defer l.screen.showLine("")
	began := time.Now()
	for {
		changed := tree.Changed()
		runs := tree.Runs()
		s = l.summarize(runs)
		s.stopUnlisted(l.expected, node.FailedListings())
		if !l.follow && l.isComplete(ctx, &s, tree) {
			return s, allEnded
		}

		p.update(s, runs, time.Now())
		if within := l.options.connectTimeout; within > 0 && s.firstError() != "" && s.Read == 0 && !s.running && time.Since(began) >= within {
			return s, neverConnected
		}

		// Each partition changes several times, and each round looks at all of them.
		_ = wait.Sleep(ctx, wait.Rest(len(runs)))
		awaitTurns(ctx, tree, p.next)

		select {
		case <-changed:
		case <-ticker.C:
		case <-ctx.Done():
		}

		if ctx.Err() != nil {
			return s, interrupted
		}
	}
}
