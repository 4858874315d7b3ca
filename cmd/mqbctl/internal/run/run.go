// Package run is the command mqbctl run. It runs routes in an embedded node, also for mqbctl copy.
package run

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
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/memory"
	"github.com/mqbridge/mqb/internal/flow/resources"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// runDrain is how long an interrupted run may take to commit its records.
const runDrain = 10 * time.Second

// Options are the flags that run and copy share.
type Options struct {
	DataDir        string
	Follow         bool
	memory         string
	Position       string
	LogLevel       string
	ConnectTimeout time.Duration
}

// AddFlags adds the shared flags to a command.
func (o *Options) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.DataDir, "data-dir", datadir.Default, "`directory` for positions and other state")
	cmd.Flags().StringVar(&o.memory, "memory", route.Bytes(message.DefaultBudget).String(), "maximum `size` of all messages in memory")
}

// Command returns mqbctl run.
func Command(c *cli.App) *cobra.Command {
	var o Options
	cmd := &cobra.Command{
		Use:   "run FILE",
		Short: "Run the routes of a file without a cluster",
		Long: `Run the routes of a file in this process, without a cluster. The command ends when it
has read all inputs to their end. With --follow, it waits for new records instead.
A route with a schedule runs once now, or with --follow at the times of its schedule.

Positions are kept in --data-dir. To continue after an interrupt, run the same command
again. To read records again, use mqbctl checkpoint reset or set with --data-dir.`,
		Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return runFile(cmd.Context(), c, args[0], o) },
	}
	o.AddFlags(cmd)
	cmd.Flags().BoolVar(&o.Follow, "follow", false, "wait for new records at the end of the input")
	cmd.Flags().StringVar(&o.Position, "position", "", cli.PositionUsage)
	cmd.Flags().StringVar(&o.LogLevel, "log-level", "", "debug, info, warn or error (default: warn with --follow, else no log)")
	cmd.Flags().DurationVar(&o.ConnectTimeout, "connect-timeout", 0, "give up if a system is unreachable for this long before anything was delivered (default: give_up_after of the route; never with --follow)")
	return cmd
}

func runFile(ctx context.Context, c *cli.App, path string, o Options) error {
	name, text, err := c.ReadFile(path)
	if err != nil {
		return err
	}

	j := Job{
		Name: name, Text: text, Options: o, Registry: builtin.Registry(),
		Resume: "run the same command again to continue",
		env:    codestep.Beside(path).LookupEnv, overrides: route.OverridesFrom(os.Environ()),
		continued: datadir.HasState(o.DataDir),
	}
	if o.LogLevel == "" && !o.Follow {
		// The summary says what stopped a run that ends by itself.
		j.Options.LogLevel = "off"
	}

	_, err = Execute(ctx, c, j)
	return err
}

// Job describes a run of the embedded node.
type Job struct {
	Name      string // the file's name, for messages
	Text      []byte
	Options   Options
	Registry  *connectors.Registry
	env       route.LookupEnv
	overrides []route.Override
	// Fresh deletes the positions of earlier runs.
	Fresh bool
	// resumes: the directory had a state before this job.
	resumes bool
	// continued: the directory has positions of earlier runs.
	continued bool
	// Summary receives the result; nil is standard output.
	Summary io.Writer
	// Resume is the hint for continuing an incomplete job.
	Resume string
	// Hidden is a generated route name, which progress lines leave out.
	Hidden string
	// Sample is a command that shows a record of the input; "" if there is none.
	Sample string
	// OnApplied is called when the routes are stored, and before they run. It may be nil.
	OnApplied func() error
	// SurveyRecords is how many records are read beforehand, to choose the types of parts.
	SurveyRecords int64
	// Unbounded is Registry without the limits of a copy, for reading the input once more. It may be nil.
	Unbounded *connectors.Registry
}

// Execute runs a job until it ends. moved reports whether it read any records.
func Execute(ctx context.Context, c *cli.App, j Job) (moved bool, err error) {
	started := time.Now()
	j.resumes = !j.Fresh && datadir.HasState(j.Options.DataDir)
	scr := cli.NewScreen(c.Err)
	inner := *c
	c = &inner
	advice := adviceWriter{scr, j.localRun()}
	defer func() { err = datadir.RewriteAdvice(err, advice.run) }()

	c.Err = advice
	if j.Summary != nil {
		c.Out = j.Summary
	}

	log, level, err := c.NewLogger(j.Options.LogLevel)
	if err != nil {
		return false, err
	}

	budget, err := route.ParseBytes(j.Options.memory)
	if err != nil {
		return false, &api.Error{Message: "--memory: " + err.Error(), Code: api.CodeUsage}
	}

	slog.SetDefault(log)
	resources.LimitHeap(int64(budget))
	list, warnings, err := catalog.Explain(j.Registry, j.Text, j.Name, j.env, j.overrides)
	if err != nil {
		return false, err
	}

	if j.Hidden != "" {
		// The user of a copy has never seen the file and the route that warnings name.
		place := regexp.MustCompile(`^` + regexp.QuoteMeta(j.Name) + `:\d+:\d+: (route \S+: )?`)
		warnings = lists.Map(warnings, func(warning string) string { return place.ReplaceAllString(warning, "") })
	}

	c.Warn(warnings)
	l := &LocalRun{
		App: c, Job: j, Log: log, Level: level, started: started, follow: j.Options.Follow, screen: scr,
		expected: map[string][]string{}, unlisted: map[string]error{}, specs: map[string]*route.Spec{},
	}
	node, err := l.openNode(ctx, int64(budget))
	if err != nil {
		return false, err
	}
	defer node.Close()

	l.env, l.catalog, l.intakes = node.Env(), node.Catalog(), intakesOf(list)
	l.linked = linkedRoutes(l.env.Scope, list)
	if err := l.failBlockedRuns(ctx, list); err != nil {
		return false, err
	}

	if err := l.applyRoutes(ctx, node.Catalog(), list); err != nil {
		return false, err
	}

	l.rollAges = RollAgesOf(j.Registry, list)
	if j.OnApplied != nil {
		if err := j.OnApplied(); err != nil {
			return false, err
		}
	}

	if err := l.checkEndpoints(ctx, list); err != nil {
		return false, err
	}

	if err := l.offerInputs(ctx, list); err != nil {
		return false, err
	}

	if err := l.startSchedules(ctx, list); err != nil {
		return false, err
	}

	defer l.serveGroups(list)()

	l.reportGuarantees(list)
	read, err := l.runNode(ctx, node)
	return read > 0, err
}

// LocalRun runs a job in an embedded node.
type LocalRun struct {
	*cli.App
	Job
	Log     *slog.Logger
	Level   *slog.LevelVar // of log
	env     connectors.Env
	started time.Time
	follow  bool
	screen  *cli.Screen
	// expected has the names of the partitions that each route must complete.
	expected map[string][]string
	unlisted map[string]error         // by route, if a part of its input can't be listed
	specs    map[string]*route.Spec   // of the routes in expected
	linked   map[string]memory.Link   // by route
	intakes  []string                 // the routes with an outbox
	rollAges map[string]time.Duration // see progress
	catalog  *catalog.Catalog
	// scheduled are the routes with a schedule.
	scheduled []string

	mu       sync.Mutex
	draining bool
	left     []actors.Run   // partitions that stopped while draining
	slept    []partitionKey // partitions that have ended, and whose files are gone
	rested   Summary        // the counts of scheduled runs that have ended
}

// serveGroups lets mqbctl groups reach the routes whose consumer groups follow. The routes also run if that fails.
func (l *LocalRun) serveGroups(list []catalog.Explanation) (stop func()) {
	if !slices.ContainsFunc(list, func(e catalog.Explanation) bool { return catalog.HasGroups(e.Spec) }) {
		return func() {}
	}

	stop, err := datadir.ServeGroups(l.Options.DataDir, l.catalog)
	if err != nil {
		l.Warn([]string{"mqbctl groups cannot reach this run: " + err.Error()})
		return func() {}
	}

	return stop
}

// reportGuarantees names the guarantee of each route on standard error. A copy only logs it, and so does a run
// whose output a program reads.
func (l *LocalRun) reportGuarantees(list []catalog.Explanation) {
	for _, e := range list {
		switch {
		case !e.Spec.Enabled || e.Spec.IsDrainer():
		case l.Hidden != "" || l.Format == "json" || l.Format == "yaml":
			l.Log.Info("route starts", "route", e.Spec.Name, "guarantee", e.Inference.Guarantee)
		default:
			fmt.Fprintf(l.Err, "route %s: %s\n", e.Spec.Name, e.Inference.Guarantee)
		}
	}
}

func (l *LocalRun) openNode(ctx context.Context, memory int64) (*host.Node, error) {
	dir := l.Options.DataDir
	node, err := host.Open(ctx, host.Config{
		Registry: l.Registry, DataDir: cmp.Or(dir, "."), Memory: memory, Log: l.Log, OnLeave: l.onPartitionLeft, NamesFlags: true, KeepAwake: !l.follow,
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

func (l *LocalRun) runNode(ctx context.Context, node *host.Node) (read int64, err error) {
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

	if end == allEnded {
		err = cmp.Or(l.endSchedules(hard, sum, func() { l.drainNode(hard, node, tree) }), l.unlistedError(&sum))
	}

	_ = node.Close() // the positions are durable already
	l.addRested(&sum)

	return sum.Read, cmp.Or(l.reportResult(sum, end), err)
}

// drainNode stops the node and returns a summary that includes its last commits.
func (l *LocalRun) drainNode(ctx context.Context, node *host.Node, tree *actors.Node) Summary {
	ctx, cancel := context.WithTimeout(ctx, runDrain)
	defer cancel()
	// The only node leaves, so warnings that its partitions are unassigned are expected.
	if l.Options.LogLevel == "" {
		l.Level.Set(slog.LevelError)
	}

	l.mu.Lock()
	l.draining = true
	l.mu.Unlock()
	if err := node.HandOver(ctx); err != nil {
		fmt.Fprintln(l.Err, "warning: some records were not committed and will be read again:", err)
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
func (l *LocalRun) onPartitionLeft(r actors.Run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case r.Sleeps > 0 && !l.follow: // its counts are in the sum of its route
		l.slept = append(l.slept, partitionKey{r.Status.Route, r.Status.Partition})
	case r.Sleeps == 0 && l.draining:
		l.left = append(l.left, r)
	case r.Sleeps == 0 && l.follow && slices.Contains(l.scheduled, r.Status.Route):
		l.keepCounts(r)
	}
}

// addSlept notes that the partitions that have gone to sleep have ended.
func (l *LocalRun) addSlept(s *Summary) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range l.slept {
		if _, isAwake := s.ended[key]; !isAwake {
			s.ended[key] = true
		}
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
func (l *LocalRun) watchProgress(ctx context.Context, node *host.Node, tree *actors.Node) (s Summary, end endReason) {
	p := NewProgress(l.screen, l.started)
	p.hidden, p.Follows, p.RollAges = l.Hidden, l.follow, l.rollAges
	ticker := time.NewTicker(cli.ProgressTerminal)
	defer ticker.Stop()
	defer l.screen.ShowLine("")
	began := time.Now()
	for {
		changed := tree.Changed()
		runs := tree.Runs()
		s = l.summarize(runs)
		l.addSlept(&s)
		s.stopUnlisted(l.expected, l.failedListings(ctx, node))
		if !l.follow && l.isComplete(ctx, &s, tree) {
			return s, allEnded
		}

		shown := s
		l.addRested(&shown)
		p.Update(shown, runs, time.Now())

		if within := l.Options.ConnectTimeout; within > 0 && s.firstError() != "" && s.Read == 0 && !s.running && time.Since(began) >= within {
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
