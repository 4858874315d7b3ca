package run

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/preview"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// typedOutput is an output that chooses types, and whose input is files or objects. Reading these twice
// disturbs nobody.
type typedOutput struct {
	*LocalRun
	spec *route.Spec
	leg  int // in the outputs of spec
}

// offerInputs lets new tables and outputs of Parquet and Avro see their whole input.
func (l *LocalRun) offerInputs(ctx context.Context, list []catalog.Explanation) error {
	for _, e := range list {
		if !readsFiles(e.Spec.InputCapabilities()) {
			continue
		}

		for i, leg := range e.Spec.Outputs() {
			output := typedOutput{l, e.Spec, i}
			output.surveyForTable(ctx)

			if !leg.Endpoint.SinkCapabilities().Typed {
				continue
			}

			first, err := output.firstSchema(ctx)
			if err != nil {
				return err
			}

			shared := &container.Shared{First: first}
			if scanner, err := output.openScanner(); err == nil && scanner.Close() == nil {
				shared.Reread = output.reread
			}

			shared.Offer(l.env.Scope, e.Spec.Name, leg.Name)
		}
	}

	return nil
}

// readsFiles is false for a snapshot of PostgreSQL, which also counts its lag in bytes.
func readsFiles(input route.SourceCapabilities) bool {
	return input.Previewable && input.EndsItself && input.LagInBytes && !input.PartialRows
}

// openScanner has a budget of its own, since a run that waits for the scan may hold all of the node's.
func (o typedOutput) openScanner() (*preview.Scanner, error) {
	spec, err := connectors.WithSecrets(o.spec)
	if err != nil {
		return nil, err
	}

	env := o.env
	env.Budget = message.NewBudget(env.Budget.Size())

	return preview.OpenScanner(spec, spec.Outputs()[o.leg], cmp.Or(o.Unbounded, o.Registry), env)
}

func (o typedOutput) reread(ctx context.Context, id string, take func(*message.Batch) bool) error {
	scanner, err := o.openScanner()
	if err != nil {
		return err
	}
	defer scanner.Close()

	partitions, err := scanner.Partitions(ctx)
	if at := slices.IndexFunc(partitions, func(p connectors.Partition) bool { return p.ID == id }); at >= 0 {
		return scanner.Scan(ctx, partitions[at], take)
	}

	return err
}
