// Package preview reads some records of a route, and passes them through its middlewares. It never settles
// a reader, and builds no sink and no checkpoint store, so the route may run at the same time.
package preview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Options are the settings of a preview.
type Options struct {
	Registry *connectors.Registry
	// Env is that of the connectors. The preview gives them a Scope of its own.
	Env connectors.Env
	Log *slog.Logger
	// Limit is the highest number of records.
	Limit int
	// Since is zero for the oldest records.
	Since time.Time
	// Timeout limits the wait for records, and each middleware.
	Timeout time.Duration
	// Lookups lets middlewares send requests.
	Lookups bool
	// Trace fills Record.Steps, for others than the author of the route. It limits the size of the report, and
	// masks the secrets that steps add.
	Trace bool
	// NamesFlags lets advice name the flags of mqbctl preview.
	NamesFlags bool
}

// Run previews a route. After an error, the report has the records before it, which may explain it. The error
// is a *catalog.Refusal if the input can't be previewed.
func Run(ctx context.Context, spec *route.Spec, o Options) (Report, error) {
	// Reading the secrets decodes the route again. If the registry did it later, that would undo the preview's changes.
	spec, err := connectors.WithSecrets(spec)
	if err != nil {
		return Report{}, err
	}

	p := newPreviewer(spec, o)
	if err := p.prepareInput(); err != nil {
		return Report{}, err
	}

	err = p.run(ctx)
	return p.report, err
}

type previewer struct {
	Options
	spec     *route.Spec
	isolated *connectors.Registry
	report   Report
	// The bytes that are left, with Options.Trace.
	readRoom, beforeRoom, traceRoom int
	// Of RunSamples.
	hasSamples bool
	skipped    []string
}

func newPreviewer(spec *route.Spec, o Options) *previewer {
	changed := *spec
	changed.ExitOnEmpty, changed.BatchSize = true, o.Limit
	if spec.Outbox != nil {
		changed.Output = spec.Outbox.Drainer.Output
	}

	p := &previewer{
		Options: o, spec: &changed, isolated: o.Registry.ForPreview(), report: Report{Route: spec.Name, Records: []*Record{}},
		readRoom: maxReadBytes, beforeRoom: maxBeforeBytes, traceRoom: maxTraceBytes,
	}
	p.Env.Scope = new(connectors.Scope)

	return p
}

// prepareInput refuses an input that a preview could disturb. It doesn't connect.
func (p *previewer) prepareInput() error {
	spec := p.spec
	if config, ok := spec.Input.Config.(route.PreviewConfig); ok {
		var note string
		spec.Input.Config, note = config.ForPreview()
		p.note(note)
	}

	if !p.Registry.DeclaredInput(p.spec).Source.Previewable {
		return &catalog.Refusal{
			Route: spec.Name, Reason: "a preview of this " + spec.Input.Title() + " input could take records from the route, or disturb it",
			Hint: "put sample records into a file, and preview the route with that file as its input",
		}
	}

	if !p.Since.IsZero() {
		return catalog.CheckTimed(p.Registry, p.spec)
	}

	return nil
}

func (p *previewer) note(text string) {
	if text != "" && !slices.Contains(p.report.Notes, text) {
		p.report.Notes = append(p.report.Notes, text)
	}
}

// advise returns the text for mqbctl preview, or the one for other callers.
func (p *previewer) advise(withFlags, without string) string {
	if p.NamesFlags {
		return withFlags
	}

	return without
}

// isFull reports whether a preview with Options.Trace has read all that it may.
func (p *previewer) isFull() bool {
	if p.Trace && p.readRoom <= 0 {
		p.note("reading has stopped early, because the records are large")
		return true
	}

	return false
}

// run reads one partition after the other, until it has enough records.
func (p *previewer) run(ctx context.Context) error {
	source, err := p.Registry.Source(p.spec, p.Env)
	if err != nil {
		return err
	}
	defer source.Close()

	reading, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	partitions, err := p.listPartitions(reading, source)
	partial, err := idle.SplitPartial(err)
	if partial != nil {
		p.note(partial.Error())
	}

	for _, partition := range partitions {
		if err != nil || len(p.report.Records) >= p.Limit || p.isFull() {
			break
		}

		part := &partitionPreview{previewer: p, records: map[int64]*Record{}}
		err = part.read(reading, source, partition)
		if failed := part.process(ctx); failed != nil {
			return failed
		}
	}

	switch {
	case err == nil:
	case ctx.Err() != nil || reading.Err() == nil:
		return err
	case len(p.report.Records) == 0:
		return connectors.Connection(fmt.Errorf("route %s: %s sent no record within %s (%s)", p.spec.Name, p.spec.Input.Title(), p.Timeout,
			p.advise("check its address, or raise --timeout", "check its address, or try again")))
	default:
		p.note(fmt.Sprintf("no more records arrived within %s%s", p.Timeout, p.advise(" (--timeout)", "")))
	}

	if len(p.report.Records) == 0 && p.Since.IsZero() && p.Registry.DeclaredInput(p.spec).Source.Timed {
		p.note("if the route reads only new changes, " + p.advise("add --since", "give a start time") + " to see earlier ones")
	}

	return nil
}

func (p *previewer) listPartitions(ctx context.Context, source connectors.Source) ([]connectors.Partition, error) {
	if splitter, ok := connectors.As[connectors.Splitter](source); ok && p.Registry.DeclaredInput(p.spec).Source.Split != "" {
		return splitter.Split(ctx)
	}

	return source.Partitions(ctx)
}

// partitionPreview holds the records of one partition.
type partitionPreview struct {
	*previewer
	claim   connectors.Claim
	batch   *message.Batch    // nil if nothing was read
	records map[int64]*Record // by ordinal
}

func (p *partitionPreview) newClaim(partition connectors.Partition) connectors.Claim {
	return connectors.Claim{
		Route: p.spec.Name, RouteUID: "preview", Series: "preview", Generation: 1, Leg: connectors.LegOut, Node: p.Env.Node,
		Partition: partition, Epoch: 1, Run: "preview", Late: true, Rewound: true, Times: connectors.TimeRange{Since: p.Since},
		Spec: p.spec, Budget: p.Env.Budget, Gate: func() error { return nil }, Reject: p.reject, Dropped: new(connectors.DroppedFields), Log: p.Log,
	}
}

// read collects the records that the preview still lacks. After an error, it keeps those that it has.
func (p *partitionPreview) read(ctx context.Context, source connectors.Source, partition connectors.Partition) (err error) {
	p.claim = p.newClaim(partition)
	if p.claim.Record.Source, err = source.Identify(ctx, partition, ""); err != nil {
		return err
	}

	reader, err := p.Registry.OpenReader(ctx, p.spec, source, p.claim)
	if err != nil {
		return err
	}
	defer reader.Close()

	for len(p.report.Records)+len(p.records) < p.Limit && !p.isFull() {
		batch, err := reader.Read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) {
			return nil
		} else if err != nil {
			return err
		}

		for i := range batch.Len() {
			p.addRecord(batch.Msg(i).Ordinal, *newMessage(batch, i))
		}

		p.readRoom -= batch.Bytes()
		p.keepBatch(batch)
	}

	return nil
}

func (p *partitionPreview) keepBatch(batch *message.Batch) {
	if p.batch == nil {
		p.batch = batch
	} else {
		p.batch.Join(batch)
	}
}

func (p *partitionPreview) addRecord(ordinal int64, before Message) {
	p.records[ordinal] = &Record{Partition: p.claim.Partition.ID, Ordinal: ordinal, Before: before}
}

// reject implements connectors.Claim.Reject. The preview continues after a record that would stop the route.
func (p *partitionPreview) reject(_ context.Context, bad connectors.BadRecord) error {
	p.addRecord(bad.Ordinal, Message{Payload: Bytes(bad.Payload), Size: len(bad.Payload)})
	p.readRoom -= len(bad.Payload)
	p.addResult(bad.Ordinal, actors.StepInput, p.refusal(p.spec.DeadLetters(), p.spec.Input.Type, fmt.Errorf("%s: %w", bad.Place, bad.Err)))
	return nil
}

// renumber counts the records from 0, unless their ordinals are positions that a user can set.
func (p *partitionPreview) renumber(records []*Record) {
	if p.Registry.DeclaredInput(p.spec).Source.NumberedPosition {
		return
	}

	for i, record := range records {
		record.Ordinal = int64(i)
	}
}

// shortenBefore cuts the records as they were read, with Options.Trace.
func (p *partitionPreview) shortenBefore(records []*Record) {
	if !p.Trace {
		return
	}

	for _, record := range records {
		record.Before.shorten(&p.beforeRoom)
	}
}

// process adds the records to the report, with what becomes of them.
func (p *partitionPreview) process(ctx context.Context) error {
	records := slices.SortedFunc(maps.Values(p.records), func(a, b *Record) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	records = records[:min(len(records), p.Limit-len(p.report.Records))]
	p.report.Records = append(p.report.Records, records...)
	defer p.renumber(records)
	defer p.shortenBefore(records)
	if p.batch == nil {
		return nil
	}

	defer p.batch.Release()

	for i := range p.batch.Len() {
		if p.batch.Msg(i).Ordinal > records[len(records)-1].Ordinal {
			p.batch.CutBefore(i)
			break
		}
	}

	if err := p.runMiddlewares(ctx, p.batch, p.spec.Input.Middlewares, stepPlace{dlq: p.spec.DeadLetters()}); err != nil {
		return err
	}

	return p.runOutput(ctx, p.batch, &p.spec.Output, nil)
}
