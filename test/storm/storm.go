// Package storm moves messages through a connector while everything around it fails. Several
// processes compete for the messages of an input and write them to an output. They are killed and
// frozen at random, and the server dies. The route must keep the guarantee that it promises.
package storm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// Storm describes a test.
type Storm struct {
	// Input and Output are the endpoints of the route, such as "amqp: {url: …}".
	Input, Output string
	// Messages is how many messages pass in a full storm. A short one has fewer steps of the same size.
	Messages int
	// Publish sends messages to the input.
	Publish func(payloads []string)
	// Collect returns what has arrived in the output since the last call.
	Collect func() []string
	// Restart kills the server and starts it again.
	Restart func()
	// SlowRestart says that Restart takes many seconds. RunIntoPostgres then calls it only in a full storm.
	SlowRestart bool
}

const (
	routeVariable  = "MQB_STORM_ROUTE"
	workerVariable = "MQB_STORM_WORKER"
	// messagesVariable replaces Storm.Messages, and asks for a full storm (make soak).
	messagesVariable = "MQB_STORM_MESSAGES"
	// consumers is how many processes compete for the messages.
	consumers = 3
	// In each step, a consumer is killed or frozen.
	fullSteps, shortSteps = 20, 8
	// runsOfProcess separates the epochs of two processes.
	runsOfProcess = 10_000
)

// Main must be the first call of TestMain. It doesn't return in a process that moves messages.
func Main() {
	if text := os.Getenv(routeVariable); text != "" {
		process, _ := strconv.Atoi(os.Getenv(workerVariable))
		moveForever(text, process)
	}
}

// moveForever runs a partition as a node does: after an error, the next run begins.
func moveForever(text string, process int) {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	spec, err := route.DecodeRoute("storm", text, builtin.Registry())
	if err != nil {
		log.Error("decode", "error", err)
		os.Exit(1)
	}

	carryover := new(connectors.Carryover)
	for attempt := 1; ; attempt++ {
		err := move(spec, log, carryover, process, uint64(process*runsOfProcess+attempt))
		log.Warn("run ended", "error", err)
		time.Sleep(20 * time.Millisecond) // the back-off of a node
	}
}

func move(spec *route.Spec, log *slog.Logger, carryover *connectors.Carryover, process int, epoch uint64) error {
	ctx := context.Background()
	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		return err
	}

	defer source.Close()
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		return err
	}

	defer sink.Close()
	partitions, err := source.Partitions(ctx)
	if err != nil {
		return err
	}

	partition := partitions[process%len(partitions)]
	claim := connectors.Claim{
		Route: spec.Name, RouteUID: "uid", Series: "1", Leg: connectors.LegOut, Partition: partition, Epoch: epoch, Spec: spec, Carryover: carryover,
		Budget: message.NewBudget(message.DefaultBudget), Gate: func() error { return nil }, Log: log,
		Reject: func(_ context.Context, bad connectors.BadRecord) error { return bad.Err },
	}
	prepared, err := sink.Prepare(ctx, partition)
	if err != nil {
		return err
	}

	run := pipeline.Config{Stats: new(pipeline.Stats), Unpositioned: true, Prompt: true}
	if database, ok := sink.(connectors.TxSink); ok {
		if run.Store, err = claimRecord(ctx, database, prepared.Session(), &claim); err != nil {
			return errors.Join(err, prepared.Close())
		}
	}

	if run.Middlewares, err = openMiddlewares(ctx, claim); err != nil {
		return errors.Join(err, prepared.Close())
	}

	writer, err := prepared.Open(ctx, claim)
	if err != nil {
		return err
	}

	reader, err := source.Open(ctx, claim)
	if err != nil {
		_ = writer.Close()
		return err
	}

	run.Claim, run.Reader, run.Writer = claim, reader, writer
	return pipeline.Run(ctx, run)
}

// claimRecord claims the record of the partition in a transactional output.
func claimRecord(ctx context.Context, sink connectors.TxSink, session string, claim *connectors.Claim) (checkpoint.Store, error) {
	store, err := sink.Store(ctx)
	if err != nil {
		return nil, err
	}

	if route.UsesInbox(claim.Spec, claim.Spec.Outputs()[0], builtin.Registry()) {
		claim.Inbox = claim.RouteUID + "/" + claim.Leg
	}

	claim.Key, claim.Run = claim.Partition.ID, fmt.Sprint("run", claim.Epoch)
	claimed, err := checkpoint.Claim(ctx, store, checkpoint.ClaimRequest{
		Key: claim.Key, ClusterUID: "storm", RouteUID: claim.RouteUID, Series: claim.Series, Epoch: claim.Epoch, Run: claim.Run, Session: session,
	})
	claim.Record = claimed.Record
	return store, err
}

// openMiddlewares opens the middleware id, if the route has it.
func openMiddlewares(ctx context.Context, claim connectors.Claim) ([][]connectors.Middleware, error) {
	stages, err := builtin.Registry().Stages(claim.Spec, claim.Spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil || len(stages) == 0 {
		return nil, err
	}

	middleware, err := stages[0].Open(ctx, claim)
	return [][]connectors.Middleware{{middleware}}, err
}

// Run fails the test if a message is missing although the route promises more than at-most-once, or
// repeated although it isn't at-least-once.
// TestAFailedRunLeavesItsMessagesToTheNextOne pins the repeats, and TestRoutesAreAtMostOnce the routes that may lose.
func Run(t *testing.T, s Storm) {
	t.Helper()
	newTrial(t, s, "message").run()
}

// RunIntoPostgres is Run with a table instead of Output and Collect. Each message must become one row.
// If the broker has no ids, they come from the payloads.
func RunIntoPostgres(t *testing.T, s Storm) {
	t.Helper()
	if s.SlowRestart && os.Getenv(messagesVariable) == "" {
		s.Restart = func() {}
	}

	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE arrived (name text)")
	conn := harness.PostgresConnect(t, url)
	s.Output = fmt.Sprintf("sqlx: {url: %q, table: arrived, columns: auto}", url)
	s.Collect = func() (payloads []string) {
		const take = `WITH taken AS (DELETE FROM arrived RETURNING name) SELECT array_agg('{"name":"' || name || '"}') FROM taken`
		if err := conn.QueryRow(t.Context(), take).Scan(&payloads); err != nil {
			t.Fatal(err)
		}

		return payloads
	}

	trial := newTrial(t, s, "row")
	if trial.promise != route.ExactlyOnce {
		s.Input += `, middlewares: [{id: "${payload:name}"}]`
		trial = newTrial(t, s, "row")
	}

	if trial.promise != route.ExactlyOnce {
		t.Fatalf("the route is %s", trial.promise)
	}

	trial.run()
}

// trial is a running storm.
type trial struct {
	Storm
	t       *testing.T
	route   string
	promise route.Guarantee
	steps   int
	// prefix begins the payloads. It tells them from probes, and from what an earlier storm has left.
	prefix string
	// patience is long enough to move all messages on a busy machine.
	patience time.Duration

	processes [consumers]*harness.Process
	started   int
	arrived   map[string]int // how often, by payload
	probes    int            // how many were sent
	lastProbe int            // the highest that has arrived
}

func newTrial(t *testing.T, s Storm, name string) *trial {
	t.Helper()
	text := fmt.Sprintf("input: {%s}\noutput: {%s}\npartitions: %d\nbatch_size: 20\n", s.Input, s.Output, consumers)
	spec, err := route.DecodeRoute("storm", text, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if text := os.Getenv(messagesVariable); text != "" {
		if s.Messages, err = strconv.Atoi(text); err != nil {
			t.Fatalf("%s: %v", messagesVariable, err)
		}
	}

	r := &trial{
		Storm: s, t: t, route: text, promise: route.Infer(spec, builtin.Registry()).Guarantee, steps: fullSteps, prefix: `{"name":"` + name,
		patience: 40*time.Second + time.Duration(s.Messages)*10*time.Millisecond, arrived: map[string]int{},
	}

	// The share of messages that an at-most-once route loses varies too much with few steps.
	if os.Getenv(messagesVariable) == "" && r.promise != route.AtMostOnce {
		r.steps, r.Messages = shortSteps, s.Messages*shortSteps/fullSteps
	}

	return r
}

func (r *trial) run() {
	for i := range consumers {
		r.startConsumer(i)
	}

	r.awaitConsumer()
	payloads := make([]string, r.Messages)
	for i := range payloads {
		payloads[i] = fmt.Sprintf(`%s %d"}`, r.prefix, i)
	}

	for step := range r.steps {
		r.harmConsumer(step, payloads[step*r.Messages/r.steps:(step+1)*r.Messages/r.steps])
	}

	r.checkArrivals(payloads)
	for _, process := range r.processes {
		process.Kill()
	}
}

func (r *trial) startConsumer(i int) {
	r.started++
	env := []string{routeVariable + "=" + r.route, fmt.Sprintf("%s=%d", workerVariable, i+consumers*r.started)}
	r.processes[i] = harness.Start(r.t, harness.Spec{Name: fmt.Sprint("consumer ", i), Path: os.Args[0], Env: env})
}

// harmConsumer kills or freezes a consumer while messages flow.
func (r *trial) harmConsumer(step int, payloads []string) {
	victim, kills := rand.N(consumers), step%2 == 0
	harm := r.processes[victim].Freeze
	if kills {
		harm = r.processes[victim].Kill
	}

	before := len(r.arrived)
	r.Publish(payloads[:len(payloads)/2])
	var harming sync.WaitGroup
	harming.Go(harm)
	r.Publish(payloads[len(payloads)/2:])
	harming.Wait()
	if kills {
		r.startConsumer(victim)
	}

	defer r.processes[victim].Thaw()
	if step == r.steps/2 {
		r.Restart()
	}

	if step == r.steps/2 || r.promise == route.AtMostOnce {
		r.awaitConsumer()
		return
	}

	// The others make progress meanwhile.
	harness.Eventually(r.t, r.patience, func() error {
		if r.collect(); len(r.arrived) == before {
			return fmt.Errorf("step %d: nothing arrives after %d messages", step, before)
		}

		return nil
	})
}

func (r *trial) collect() {
	for _, payload := range r.Collect() {
		if strings.HasPrefix(payload, r.prefix+" ") {
			r.arrived[payload]++
		} else if rest, ok := strings.CutPrefix(payload, r.prefix+"-probe "); ok {
			probe, _ := strconv.Atoi(strings.TrimSuffix(rest, `"}`))
			r.lastProbe = max(r.lastProbe, probe)
		}
	}
}

// awaitConsumer sends probes until one arrives. Some systems keep messages only for consumers that have
// been there before, and Mosquitto forgets shared subscriptions when it restarts.
// TestABrokerThatForgotTheSessionIsReported pins the warning of a consumer that a broker has forgotten.
func (r *trial) awaitConsumer() {
	earlier := r.probes
	harness.Eventually(r.t, r.patience, func() error {
		r.probes++
		r.Publish([]string{fmt.Sprintf(`%s-probe %d"}`, r.prefix, r.probes)})
		if r.collect(); r.lastProbe <= earlier {
			return errors.New("no consumer is ready")
		}

		return nil
	})
}

func (r *trial) checkArrivals(payloads []string) {
	// Without acknowledgements, a kill may lose all messages of its step, and some of the previous one.
	mayLose := 0
	if r.promise == route.AtMostOnce {
		mayLose = len(payloads) * 3 / 4
	}

	harness.Eventually(r.t, r.patience, func() error {
		r.collect()
		missing := slices.DeleteFunc(slices.Clone(payloads), func(payload string) bool { return r.arrived[payload] > 0 })
		if len(missing) > mayLose {
			return fmt.Errorf("%d of %d messages are missing, such as %s", len(missing), len(payloads), missing[:min(10, len(missing))])
		}

		return nil
	})

	r.awaitConsumer() // Repeats may still be on their way.
	repeated := 0
	for _, times := range r.arrived {
		repeated += times - 1
	}

	r.t.Logf("%s: %d of %d messages, %d repeated", r.promise, len(r.arrived), len(payloads), repeated)
	if repeated > 0 && r.promise != route.AtLeastOnce {
		r.t.Errorf("%d messages were repeated, although the route is %s", repeated, r.promise)
	}
}
