package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// previewer reads some records of a route, and passes them through its middlewares. It never settles
// a reader, and builds no sink and no checkpoint store.
type previewer struct {
	previewOptions
	spec *route.Spec
	env  connectors.Env
	log  *slog.Logger
	view previewView
}

// newPreviewer refuses an input that a preview could disturb. It doesn't connect.
func newPreviewer(spec *route.Spec, o previewOptions, log *slog.Logger) (*previewer, error) {
	// Reading the secrets decodes the route again. If the registry did it later, that would undo the changes below.
	spec, err := connectors.WithSecrets(spec)
	if err != nil {
		return nil, err
	}

	changed := *spec
	changed.ExitOnEmpty, changed.BatchSize = true, o.limit
	if spec.Outbox != nil {
		changed.Output = spec.Outbox.Drainer.Output
	}

	p := &previewer{previewOptions: o, spec: &changed, env: localEnv(), log: log, view: previewView{Route: spec.Name, Records: []*previewRecord{}}}
	p.env.Scope = new(connectors.Scope)
	if config, ok := spec.Input.Config.(route.PreviewConfig); ok {
		var note string
		changed.Input.Config, note = config.ForPreview()
		p.note(note)
	}

	if !builtin.Registry().DeclaredInput(p.spec).Source.Previewable {
		return nil, &catalog.Refusal{
			Route: spec.Name, Reason: "a preview of this " + spec.Input.Type + " input could take records from the route, or disturb it",
			Hint: "put sample records into a file, and preview the route with that file as its input",
		}
	}

	if o.since.isSet() {
		return p, catalog.CheckTimed(builtin.Registry(), p.spec)
	}

	return p, nil
}

func (p *previewer) note(text string) {
	if text != "" && !slices.Contains(p.view.Notes, text) {
		p.view.Notes = append(p.view.Notes, text)
	}
}

// run reads one partition after the other, until it has enough records.
func (p *previewer) run(ctx context.Context) error {
	source, err := builtin.Registry().Source(p.spec, p.env)
	if err != nil {
		return err
	}
	defer source.Close()

	reading, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	partitions, err := p.listPartitions(reading, source)
	for _, partition := range partitions {
		if err != nil || len(p.view.Records) >= p.limit {
			break
		}

		part := &previewPartition{previewer: p, records: map[int64]*previewRecord{}}
		err = part.read(reading, source, partition)
		if failed := part.process(ctx); failed != nil {
			return failed
		}
	}

	switch {
	case err == nil:
	case ctx.Err() != nil || reading.Err() == nil:
		return err
	case len(p.view.Records) == 0:
		return connectors.Connection(fmt.Errorf("route %s: %s sent no record within %s (check its address, or raise --timeout)", p.spec.Name, p.spec.Input.Type, p.timeout))
	default:
		p.note(fmt.Sprintf("no more records arrived within %s (--timeout)", p.timeout))
	}

	if len(p.view.Records) == 0 && !p.since.isSet() && builtin.Registry().DeclaredInput(p.spec).Source.Timed {
		p.note("if the route reads only new changes, add --since to see earlier ones")
	}

	return nil
}

func (p *previewer) listPartitions(ctx context.Context, source connectors.Source) ([]connectors.Partition, error) {
	if splitter, ok := connectors.As[connectors.Splitter](source); ok && builtin.Registry().DeclaredInput(p.spec).Source.Split != "" {
		return splitter.Split(ctx)
	}

	return source.Partitions(ctx)
}

// previewPartition holds the records of one partition.
type previewPartition struct {
	*previewer
	claim   connectors.Claim
	batch   *message.Batch           // nil if nothing was read
	records map[int64]*previewRecord // by ordinal
}

// read collects the records that the preview still lacks. After an error, it keeps those that it has.
func (p *previewPartition) read(ctx context.Context, source connectors.Source, partition connectors.Partition) (err error) {
	p.claim = connectors.Claim{
		Route: p.spec.Name, RouteUID: "preview", Series: "preview", Generation: 1, Leg: connectors.LegOut, Node: p.env.Node,
		Partition: partition, Epoch: 1, Run: "preview", Late: true, Rewound: true, Times: connectors.TimeRange{Since: p.since.Time},
		Spec: p.spec, Budget: p.env.Budget, Gate: func() error { return nil }, Reject: p.reject, Dropped: new(connectors.DroppedFields), Log: p.log,
	}
	if p.claim.Record.Source, err = source.Identify(ctx, partition, ""); err != nil {
		return err
	}

	reader, err := builtin.Registry().OpenReader(ctx, p.spec, source, p.claim)
	if err != nil {
		return err
	}
	defer reader.Close()

	for len(p.view.Records)+len(p.records) < p.limit {
		batch, err := reader.Read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) {
			return nil
		} else if err != nil {
			return err
		}

		for i := range batch.Len() {
			p.addRecord(batch.Msg(i).Ordinal, *newPreviewMessage(batch, i))
		}

		p.keepBatch(batch)
	}

	return nil
}

func (p *previewPartition) keepBatch(batch *message.Batch) {
	if p.batch == nil {
		p.batch = batch
	} else {
		p.batch.Join(batch)
	}
}

func (p *previewPartition) addRecord(ordinal int64, before previewMessage) {
	p.records[ordinal] = &previewRecord{Partition: p.claim.Partition.ID, Ordinal: ordinal, Before: before}
}

// reject implements connectors.Claim.Reject. The preview continues after a record that would stop the route.
func (p *previewPartition) reject(_ context.Context, bad connectors.BadRecord) error {
	p.addRecord(bad.Ordinal, previewMessage{Payload: previewBytes(bad.Payload)})
	p.addResult(bad.Ordinal, p.refusal(p.spec.DeadLetters(), p.spec.Input.Type, fmt.Errorf("%s: %w", bad.Place, bad.Err)))
	return nil
}

// renumber counts the records from 0, unless their ordinals are positions that a user can set.
func (p *previewPartition) renumber(records []*previewRecord) {
	if builtin.Registry().DeclaredInput(p.spec).Source.NumberedPosition {
		return
	}

	for i, record := range records {
		record.Ordinal = int64(i)
	}
}

// process adds the records to the view, with what becomes of them.
func (p *previewPartition) process(ctx context.Context) error {
	records := slices.SortedFunc(maps.Values(p.records), func(a, b *previewRecord) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	records = records[:min(len(records), p.limit-len(p.view.Records))]
	p.view.Records = append(p.view.Records, records...)
	defer p.renumber(records)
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

	if err := p.runMiddlewares(ctx, p.batch, p.spec.Input.Middlewares, previewPlace{dlq: p.spec.DeadLetters()}); err != nil {
		return err
	}

	return p.runOutput(ctx, p.batch, &p.spec.Output, nil)
}
