package preview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// stepPlace says where in a route a step is.
type stepPlace struct {
	output string // the name of one of several outputs, or ""
	dlq    *route.Endpoint
}

func (p *partitionPreview) addResult(ordinal int64, kind actors.StepKind, result Result) {
	if p.Trace {
		p.addStep(ordinal, Step{Result: result, Kind: kind})
		return
	}

	if result.Outcome == Passed {
		result.By = "" // the output has decided nothing
	}

	if record := p.records[ordinal]; record != nil {
		record.Results = append(record.Results, result)
	}
}

// refusal returns what the route does with a record that a step refuses.
func (p *previewer) refusal(dlq *route.Endpoint, by string, err error) Result {
	result := Result{Outcome: Stops, By: by, Reason: strings.TrimPrefix(err.Error(), by+": ")}
	if dlq != nil {
		result.Outcome = DeadLetter
	} else if p.spec.OnError == route.OnErrorDrop {
		result.Outcome = Dropped
	}

	return result
}

// endAll gives all messages of a batch a result, and removes them.
func (p *partitionPreview) endAll(batch *message.Batch, kind actors.StepKind, result Result) {
	for i := range batch.Len() {
		result.After = newMessage(batch, i)
		p.addResult(batch.Msg(i).Ordinal, kind, result)
	}

	batch.Truncate(0)
}

// runOutput follows messages from an output to those below it. through lists the outputs above it.
func (p *partitionPreview) runOutput(ctx context.Context, batch *message.Batch, output *route.Endpoint, through []*route.Endpoint) error {
	place := stepPlace{dlq: route.OutputLeg{Endpoint: output, Through: through}.DeadLetters()}
	for _, leg := range p.spec.Outputs() {
		if leg.Endpoint == output && leg.Through != nil {
			place.output = leg.Name
		}
	}

	if err := p.runMiddlewares(ctx, batch, output.Middlewares, place); err != nil {
		return err
	}

	switch config := output.Config.(type) {
	case route.Requester:
		p.endAll(batch, actors.StepOutput, Result{Outcome: NotRun, By: output.Type, Reason: "a preview opens no output"})
	case route.Composed:
		for i, share := range p.distribute(batch, output, place) {
			if err := p.runOutput(ctx, share, config.Branches()[i].Endpoint, append(slices.Clip(through), output)); err != nil {
				return err
			}
		}
	default:
		p.endAll(batch, actors.StepOutput, Result{Outcome: Passed, Output: place.output, By: output.Type})
	}

	return nil
}

// distribute returns the messages of each branch of a composed output.
func (p *partitionPreview) distribute(batch *message.Batch, output *route.Endpoint, place stepPlace) (shares []*message.Batch) {
	composed := output.Config.(route.Composed)
	router := changes.NewRouter(p.spec, composed, p.Env.Scope, p.Log)
	choices := p.chooseBranches(batch, output, router, place)

	for branch := range composed.Branches() {
		share := emptyBatchLike(batch)
		if router != nil {
			router.Share(share, batch, choices, branch)
		}

		for i := 0; router == nil && i < batch.Len(); i++ {
			if choices == nil || choices[i] == branch {
				share.AppendFrom(batch, i)
			}
		}

		share.Read = share.Len()
		shares = append(shares, share)
	}

	return shares
}

// chooseBranches removes the messages that a switch refuses, and returns the branch of each other one, or -1.
// It returns nil for a fanout. router may be nil.
func (p *partitionPreview) chooseBranches(batch *message.Batch, output *route.Endpoint, router *changes.Router, place stepPlace) (choices []int) {
	chooser, ok := output.Config.(route.Chooser)
	if !ok {
		return nil
	}

	choose := chooser.Choose
	if router.IsSwitch() {
		choose = router.Choose
	}

	var refused []int
	for i := range batch.Len() {
		chosen, err := choose(batch, i)
		if err != nil {
			p.addResult(batch.Msg(i).Ordinal, actors.StepOutput, p.refusal(place.dlq, output.Type, err))
			refused = append(refused, i)
			continue
		}

		if choices = append(choices, chosen); chosen < 0 && !router.Removes(batch, i) {
			p.addResult(batch.Msg(i).Ordinal, actors.StepOutput, Result{Outcome: Filtered, By: output.Type, Reason: "no case matches"})
		}
	}

	batch.DropRows(refused)
	return choices
}

func emptyBatchLike(batch *message.Batch) *message.Batch {
	empty := message.NewBatch()
	empty.From, empty.End, empty.Positions = batch.From, batch.End, batch.Positions
	return empty
}

// runMiddlewares runs a list in the order of a route, which begins with the last one.
func (p *partitionPreview) runMiddlewares(ctx context.Context, batch *message.Batch, list []route.Middleware, place stepPlace) error {
	for i := range batch.Len() {
		if wire.LooksEncoded(batch, i) && !p.spec.HasCodec() {
			p.note(wire.Hint)
		}
	}

	for _, m := range slices.Backward(list) {
		declared, _ := p.Registry.Middleware(m.Type)
		capabilities := declared.Capabilities(m.Config)
		_, isIsolated := p.isolated.Middleware(m.Type)
		stop := func(reason string) {
			p.endAll(batch, actors.StepMiddleware, Result{Outcome: NotRun, Output: place.output, By: m.Type, Reason: reason})
		}

		switch {
		case batch.Len() == 0:
			return nil
		case p.skipsForSamples(m.Type, capabilities):
		case capabilities.CallsOut && !p.Lookups:
			stop("its requests may have effects" + p.advise(" (--lookups sends them)", ""))
		case capabilities.Codec && capabilities.Binary:
			stop("a preview doesn't encode, and registers no schema")
		case !capabilities.Edits && !capabilities.Drops: // it only sets the pace, or controls writes
		case !isIsolated && !p.hasSamples:
			stop("it is code of your own program, which may have effects")
		default:
			if err := p.runMiddleware(ctx, batch, m, capabilities, place); err != nil {
				return fmt.Errorf("route %s: %w", p.spec.Name, err)
			}
		}
	}

	return nil
}

// runMiddleware notes the messages that a middleware refuses or removes.
func (p *partitionPreview) runMiddleware(ctx context.Context, batch *message.Batch, m route.Middleware, capabilities route.MiddlewareCapabilities, place stepPlace) error {
	registry := p.isolated
	if _, isIsolated := registry.Middleware(m.Type); capabilities.CallsOut || !isIsolated {
		registry = p.Registry
	}

	if !p.hasSamples && (capabilities.Remembers || capabilities.InboxTTL > 0) {
		p.note(m.Type + " knows nothing of the records that the route has seen")
	}

	removed, deduplicated := countOrdinals(batch), batch.Deduplicated
	before := p.fingerprints(batch)
	refused, err := p.callMiddleware(ctx, registry, batch, m, place)
	if err != nil {
		return err
	}

	for ordinal, n := range countOrdinals(batch) {
		removed[ordinal] -= n
	}

	result := Result{Outcome: Filtered, Output: place.output, By: m.Type}
	if capabilities.Packs || capabilities.Shape == route.ShapeHold {
		result.Outcome = Merged
	} else if batch.Deduplicated > deduplicated {
		result.Reason = "an earlier record has the same key"
	}

	for ordinal, n := range removed {
		for range n {
			p.addResult(ordinal, actors.StepMiddleware, result)
		}
	}

	var rows []int
	for _, row := range refused {
		result = p.refusal(place.dlq, m.Type, row.Err)
		result.Output = place.output
		p.addResult(batch.Msg(row.Index).Ordinal, actors.StepMiddleware, result)
		rows = append(rows, row.Index)
	}

	batch.DropRows(rows)
	p.tracePassed(batch, Result{Outcome: Passed, Output: place.output, By: m.Type}, before)
	return nil
}

func countOrdinals(batch *message.Batch) map[int64]int {
	counts := map[int64]int{}
	for i := range batch.Len() {
		counts[batch.Msg(i).Ordinal]++
	}

	return counts
}

// callMiddleware lets a middleware process a batch as if that were the whole partition.
func (p *partitionPreview) callMiddleware(ctx context.Context, registry *connectors.Registry, batch *message.Batch, m route.Middleware, place stepPlace) (refused []connectors.RowError, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()

	// With on_error: stop, a middleware would leave out the records after a bad one.
	spec := *p.spec
	spec.OnError = route.OnErrorDrop
	stages, err := registry.Stages(&spec, []route.Middleware{m}, place.dlq, p.Env)
	if len(stages) == 0 {
		return nil, err
	}

	defer stages[0].Close()

	opened, err := stages[0].Open(ctx, p.claim)
	if err != nil {
		return nil, err
	}
	defer opened.Close()

	end := batch.End
	err = opened.Process(ctx, batch)
	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		refused, err = rows.Rows, nil
	}

	if holder, ok := opened.(connectors.Holder); ok && err == nil {
		holder.Expire()
		held := emptyBatchLike(batch)
		err = holder.Process(ctx, held)
		batch.AppendAll(held)
		batch.End = end
	}

	// Its state is in memory. Without this, the same key in the next partition would wait for this one.
	if settler, ok := opened.(connectors.Settler); ok && err == nil {
		err = settler.Settle(ctx, end)
	}

	return refused, err
}
