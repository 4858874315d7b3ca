package replay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// replayOwner stands for the cluster in the records of replays. They belong to their dlq, so a cluster and
// mqbctl fence each other.
const replayOwner = "-dlq"

// roundPlan numbers the letters of a round, so that they are a source with positions. It is the
// Source of the checkpoint record until the letters are removed.
type roundPlan struct {
	V     int    `json:"v"`
	Entry string `json:"entry"`
	// First is the ordinal of the first letter. Keys has the keys of all letters, one after the other.
	First int64  `json:"first"`
	Keys  []byte `json:"keys"`
}

const roundPlanFormat = 1

func (p roundPlan) keys() (keys []letter.Key) {
	for key := range slices.Chunk(p.Keys, len(letter.Key{})) {
		keys = append(keys, letter.Key(key))
	}

	return keys
}

func (p roundPlan) end() message.Position {
	return numberedPosition(p.First + int64(len(p.Keys)/len(letter.Key{})))
}

func numberedPosition(n int64) message.Position { return message.Position{Sort: message.SortKey(n)} }

// round is one run of a replay, under its own epoch: claim → plan → run → remove the letters → clear the plan.
type round struct {
	*Replayer
	request ReplayRequest
	id      string // of the dlq
	runID   string
	epoch   uint64

	claim connectors.Claim    // with the record that has the plan
	legs  []*assembly.OpenLeg // until the pipeline owns them
	plan  roundPlan
	// letters has the letters of the plan. One that was purged since is nil.
	letters []*letter.Letter
	// mayHaveWritten is set by the gate, which precedes each write.
	mayHaveWritten atomic.Bool
}

// runNext finishes the plan that the record has, or makes a new one. It returns false if there was nothing to do.
func (r *round) runNext(ctx context.Context, wanted map[letter.Key]bool) (ran bool, err error) {
	stored, err := r.load(ctx, r.rt.Store, connectors.LegOut)
	if err != nil || stored.Source == "" && len(wanted) == 0 {
		return false, err
	}

	defer func() { assembly.CloseLegs(r.legs) }()
	if err := r.claimPlan(ctx); err != nil {
		return false, r.explain(ctx, err)
	}

	// The letters are read after the claim. Otherwise another replay could write them meanwhile.
	if r.claim.Record.Source != "" {
		return true, r.explain(ctx, r.resume(ctx))
	}

	if len(wanted) > 0 {
		r.letters, r.plan.Entry, err = r.pickLetters(ctx, r.request, wanted)
	}

	if err != nil || len(r.letters) == 0 {
		return false, err
	}

	return true, r.explain(ctx, r.begin(ctx))
}

// explain recognizes a takeover, whose errors may look like an ended session.
func (r *round) explain(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}

	stored, loadErr := r.rt.Store.Load(ctx, r.recordKey(connectors.LegOut))
	if errors.Is(err, checkpoint.ErrFenced) || loadErr == nil && r.claim.Record.Run != "" && stored.Run != r.runID {
		return ErrTakenOver
	}

	if errors.Is(err, connectors.ErrSuspect) { // a claim ends the session before it changes the record
		return fmt.Errorf("%w, or the output has ended the session", ErrTakenOver)
	}

	return err
}

func (r *round) recordKey(leg string) string {
	return checkpoint.Key{Cluster: replayOwner, RouteUID: r.id, Partitioning: assembly.Partitioning, Partition: "replay", Leg: leg}.String()
}

// load returns a record, or the zero record. It keeps the epoch of the round above the record's epoch.
func (r *round) load(ctx context.Context, store checkpoint.Store, leg string) (checkpoint.Record, error) {
	record, err := store.Load(ctx, r.recordKey(leg))
	if locked, ok := errors.AsType[*checkpoint.LockedError](err); ok {
		record, err = locked.Committed, nil // the claim ends the session that has the lock
	}

	if err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
		return record, fmt.Errorf("read the state of the replay: %w", err)
	}

	r.epoch = max(r.epoch, record.Epoch+1)
	return record, nil
}

// claimPlan claims the record with the plan. A single output commits its rows with that record.
func (r *round) claimPlan(ctx context.Context) (err error) {
	session := ""
	if r.rt.Output == nil {
		if r.legs, err = assembly.PrepareLegs(ctx, r.rt, r.partition()); err != nil {
			return err
		}

		session = r.legs[0].Prepared.Session()
	}

	for _, leg := range r.rt.Output.Legs() {
		if _, err := r.load(ctx, leg.Store, leg.Name); err != nil {
			return err
		}
	}

	r.claim, err = r.claimRecord(ctx, r.rt.Store, connectors.LegOut, session)
	return err
}

func (r *round) partition() connectors.Partition { return letter.ReplayPartition("replay-" + r.id[:8]) }

func (r *round) claimRecord(ctx context.Context, store checkpoint.Store, leg, session string) (connectors.Claim, error) {
	claimed, err := checkpoint.Claim(ctx, store, checkpoint.ClaimRequest{
		Key: r.recordKey(leg), ClusterUID: replayOwner, RouteUID: r.id, Series: "1", Generation: 1, Epoch: r.epoch, Run: r.runID, Session: session,
	})

	return connectors.Claim{
		Route: r.rt.Spec.Name, RouteUID: r.cfg.RouteUID, Series: r.cfg.Series, Generation: 1, Leg: leg, Node: r.cfg.Env.Node,
		Partition: r.partition(), Epoch: r.epoch, Run: r.runID, Key: r.recordKey(leg), Record: claimed.Record, Resumed: claimed.Resumed,
		Spec: r.rt.Spec, Budget: r.cfg.Env.Budget, Gate: r.noteWrite, Reject: r.reject, Dropped: new(connectors.DroppedFields), Log: r.cfg.Log,
		Rounded: r.rt.NewRoundingReport(new(assembly.RoundedValues), r.cfg.Log),
	}, err
}

func (r *round) noteWrite() error {
	r.mayHaveWritten.Store(true)
	return nil
}

// reject applies on_error to a message of an output without a dlq.
func (r *round) reject(_ context.Context, bad connectors.BadRecord) error {
	if r.rt.Spec.OnError == route.OnErrorDrop {
		return nil
	}

	return connectors.Permanent(fmt.Errorf("an output without a dlq refused a letter: %w", bad.Err), "fix that output, or give it a dlq")
}

// claimLegs connects to the outputs of a composed route, and claims their records.
func (r *round) claimLegs(ctx context.Context, rest *assembly.Runtime) (err error) {
	if rest.Output == nil {
		return nil
	}

	if r.legs, err = assembly.PrepareLegs(ctx, rest, r.partition()); err != nil {
		return err
	}

	for _, leg := range r.legs {
		if leg.Claim, err = r.claimRecord(ctx, leg.Store, leg.Name, leg.Prepared.Session()); err != nil {
			return leg.DescribeError(err)
		}
	}

	return nil
}

// begin stores the plan of the picked letters, and carries it out.
func (r *round) begin(ctx context.Context) error {
	rest := r.rt.From(r.rt.FindEntry(r.plan.Entry))
	if err := r.claimLegs(ctx, rest); err != nil {
		return err
	}

	// Message ids derive from ordinals, and brokers drop repeated ids. The clock keeps them new even
	// if the record was deleted.
	r.plan.V, r.plan.First = roundPlanFormat, time.Now().UnixMicro()
	last, _ := r.claim.Record.Position.Number()
	for _, leg := range r.legs {
		n, _ := leg.Claim.Record.Position.Number()
		last = max(last, n)
	}

	r.plan.First = max(r.plan.First, last+RoundLetters)
	for _, l := range r.letters {
		key := l.Key()
		r.plan.Keys = append(r.plan.Keys, key[:]...)
	}

	if err := r.commitPlan(ctx, rest); err != nil {
		return err
	}

	hook.At("replay.planned")
	err := r.run(ctx, rest)
	if err == nil {
		return r.finish(ctx)
	}

	if !r.mayHaveWritten.Load() { // the next replay need not finish this one
		err = errors.Join(err, r.clearPlan(ctx))
	}

	return err
}

// commitPlan starts all records anew at the first letter. The plan comes last, since it makes them count.
func (r *round) commitPlan(ctx context.Context, rest *assembly.Runtime) error {
	restart := func(store checkpoint.Store, claim *connectors.Claim, plan string) error {
		old := claim.Record
		return assembly.CommitRecord(ctx, store, claim, checkpoint.Record{
			ClusterUID: old.ClusterUID, RouteUID: old.RouteUID, Series: old.Series, Generation: old.Generation, Session: old.Session,
			Position: numberedPosition(r.plan.First), Source: plan,
		})
	}

	if rest.Output != nil {
		for _, leg := range r.legs {
			if err := restart(leg.Store, &leg.Claim, ""); err != nil {
				return leg.DescribeError(err)
			}
		}
	}

	plan, _ := json.Marshal(r.plan) // none of its types can fail
	return restart(r.rt.Store, &r.claim, string(plan))
}

// resume carries out the plan of an interrupted replay. Only its record knows which letters are written.
func (r *round) resume(ctx context.Context) error {
	err := json.Unmarshal([]byte(r.claim.Record.Source), &r.plan)
	if tooNew := stateformat.Check("the interrupted replay", r.plan.V, roundPlanFormat); tooNew != nil {
		return tooNew
	}

	if err != nil || len(r.plan.Keys)%len(letter.Key{}) != 0 {
		return fmt.Errorf("%w: the plan of the interrupted replay is damaged", checkpoint.ErrRegressed)
	}

	found, err := r.findPlanned(ctx)
	if err != nil {
		return err
	}

	if found > 0 && r.claim.Record.Position.Compare(r.plan.end()) < 0 {
		entry := cmp.Or(r.rt.FindEntry(r.plan.Entry), r.rt.FindEntry(r.request.At))
		if entry == nil {
			return connectors.Permanent(fmt.Errorf("an interrupted replay enters at %q, which the route no longer has", r.plan.Entry), r.entryHint())
		}

		rest := r.rt.From(entry)
		if obstacle := replayObstacle(rest); obstacle != "" {
			return connectors.Permanent(errors.New("finish the interrupted replay: "+obstacle), "")
		}

		if err := r.claimLegs(ctx, rest); err != nil {
			return err
		}

		if err := r.run(ctx, rest); err != nil {
			return err
		}
	}

	r.Result.Resumed += found
	return r.finish(ctx)
}

func (r *round) findPlanned(ctx context.Context) (found int64, err error) {
	missing := map[letter.Key]int{}
	for i, key := range r.plan.keys() {
		missing[key] = i
	}

	r.letters = make([]*letter.Letter, len(r.plan.keys()))
	err = letter.ReadWhile(ctx, r.request.DLQ, func(l *letter.Letter) bool {
		key := l.Key()
		if i, ok := missing[key]; ok {
			r.letters[i] = l
			found++
			delete(missing, key)
		}

		return len(missing) > 0
	})

	return found, err
}

// run moves the letters after the position through the rest of the route.
func (r *round) run(ctx context.Context, rest *assembly.Runtime) error {
	budget := r.cfg.Env.Budget.For("a replay of " + cause.RouteHolder(r.rt.Spec.Name)).Share()
	defer budget.Close()

	r.claim.Budget = budget
	if err := r.openWriters(ctx, rest); err != nil {
		return err
	}

	stats := new(pipeline.Stats)
	stats.Stored(r.claim.Record)
	run := pipeline.Config{
		Claim: r.claim, DeadLetters: rest.DeadLetters.NewLetters(r.claim), Store: rest.Store, Until: r.plan.end(), Varies: true, Stats: stats,
		Reader: newLetterReader(r.plan.First, r.letters, r.claim), Trace: rest.BeginTrace(&r.claim, route.SourceCapabilities{}),
	}

	legs, legStats := r.legs, map[string]*pipeline.Stats{}
	for _, leg := range legs {
		legStats[leg.Name] = new(pipeline.Stats)
	}

	var err error
	if run.Middlewares, err = rest.OpenChains(ctx, r.claim); err != nil {
		return err
	}

	if rest.Output == nil {
		run.Writer, run.WritePolicy, run.Traced = r.legs[0].Writer, r.legs[0].WritePolicy, r.legs[0].Traced
		legStats[legs[0].Name] = stats
	} else if run.Output, err = rest.Output.Open(ctx, r.legs, r.claim, func(name string) *pipeline.Stats { return legStats[name] }); err != nil {
		run.Output.Close()
		assembly.CloseChains(run.Middlewares)
		return err
	}

	requireVerdicts(run.Output)
	r.legs = nil
	err = pipeline.Run(ctx, run)
	r.claim.Record = *stats.Record()
	if err == nil && r.claim.Record.Position.Compare(r.plan.end()) < 0 {
		return errors.New("the replay ended before its last letter")
	}

	counts := stats.Counters()
	r.Result.Add(ReplayResult{Failed: counts.DeadLettered, Filtered: counts.Filtered + counts.Deduplicated + counts.Dropped})
	for _, leg := range legs {
		r.noteTarget(leg, legStats[leg.Name])
	}

	return err
}

// noteTarget names the place that has got the records of a leg, unless that is its usual output.
func (r *round) noteTarget(leg *assembly.OpenLeg, stats *pipeline.Stats) {
	sink, ok := leg.Sink.(letter.Diverter)
	if !ok || stats.Written.Load()+stats.Covered.Load() == 0 {
		return
	}

	if target := sink.ReplayTarget(r.partition()); target != "" {
		r.Result.Add(ReplayResult{Targets: []string{target}})
	}
}

// requireVerdicts makes each refusal final before its letter is written, as Config.Varies does above the
// output. People fix routes between two attempts. A message could otherwise be written and also have a new letter.
func requireVerdicts(b *pipeline.Branch) {
	if b == nil {
		return
	}

	b.Varies = true
	for _, to := range b.To {
		requireVerdicts(to)
	}
}

func (r *round) openWriters(ctx context.Context, rest *assembly.Runtime) (err error) {
	if r.claim.Removals, err = r.rt.CheckLoops(ctx, r.legs, true, r.cfg.Log); err != nil {
		return err
	}

	if rest.Output == nil {
		r.legs[0].Claim = r.claim
	}

	for _, leg := range r.legs {
		leg.Claim.Budget = r.claim.Budget
		if ttl := route.InboxTTL(rest.Spec, r.cfg.Registry); ttl > 0 && route.UsesInbox(rest.Spec, leg.OutputLeg, r.cfg.Registry) {
			leg.Claim.Inbox, leg.Claim.InboxTTL = r.cfg.RouteUID+"/"+leg.Name, ttl // it has the keys of deduplication
			r.claim.InboxTTL = ttl
		}

		if err := leg.OpenWriter(ctx, false); err != nil {
			return leg.DescribeError(fmt.Errorf("open sink: %w", err))
		}

		leg.Prepared = nil
		if leg.Claim.Record, err = pipeline.Recover(ctx, leg.Claim, leg.Writer, leg.Store); err != nil {
			return leg.DescribeError(err)
		}
	}

	if rest.Output == nil {
		r.claim.Record = r.legs[0].Claim.Record
	}

	return nil
}

// finish removes the letters of a complete round. That is safe even if the round is fenced by now:
// each of them is written, or has a new letter with another key.
func (r *round) finish(ctx context.Context) error {
	hook.At("replay.written")
	removal := letter.Removal(r.plan.keys())
	if err := r.request.DLQ.ChangeLetters(ctx, removal); err != nil {
		return fmt.Errorf("remove the replayed letters: %w", err)
	}

	r.Result.Replayed += int64(removal.Found())
	hook.At("replay.removed")

	return r.clearPlan(ctx)
}

// clearTimeout limits clearPlan, which also runs after an interrupt.
const clearTimeout = 10 * time.Second

func (r *round) clearPlan(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clearTimeout)
	defer cancel()

	next := r.claim.Record
	next.Source = ""

	return assembly.CommitRecord(ctx, r.rt.Store, &r.claim, next)
}
