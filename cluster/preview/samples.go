package preview

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// RunSamples is Run for given messages, whose ordinals count from 0. It opens no input, and runs handlers too.
// It leaves out codecs, and the types of steps in skip.
func RunSamples(ctx context.Context, spec *route.Spec, samples *message.Batch, skip []string, o Options) (Report, error) {
	filled, secretErr := spec.WithSecrets()
	if secretErr != nil {
		filled = spec.WithPlaceholders()
	}

	o.Limit = samples.Len()
	p := &partitionPreview{previewer: newPreviewer(filled, o), batch: samples, records: map[int64]*Record{}}
	p.hasSamples, p.skipped = true, skip
	if secretErr != nil {
		p.note("all secrets are placeholders: " + secretErr.Error())
	}

	if spec.InputCapabilities().Versioned && spec.AppliesChanges() {
		p.note("samples are plain records, so updates and deletes aren't tested (if a step needs changes, name it in skip)")
	}

	coordinator := memory.New()
	defer coordinator.Close()

	fence := lease.ValueIs("owner", []byte("samples"))
	if _, err := coordinator.Txn(ctx, nil, []lease.Op{lease.Put(fence.Key, fence.Value)}); err != nil {
		return Report{}, err
	}

	p.claim = p.newClaim(connectors.Partition{ID: "samples"})
	p.claim.Effects = &once.Journal{
		Store:     once.Store{Coordinator: coordinator, Keys: lease.NewKeys("preview"), Route: spec.Name, Lineage: once.Lineage(p.claim.RouteUID, p.claim.Series)},
		Partition: p.claim.Partition.ID, Epoch: p.claim.Epoch, Fence: fence, Gate: p.claim.Gate, Log: o.Log,
	}

	samples.Read, samples.Positions = samples.Len(), samplePositions{}
	samples.End = message.Position{Sort: message.SortKey(int64(samples.Len()))}
	for i := range samples.Len() {
		p.addRecord(int64(i), *newMessage(samples, i))
	}

	err := p.process(ctx)

	return p.report, err
}

type samplePositions struct{}

func (samplePositions) After(m *message.Message) message.Position {
	return message.Position{Sort: message.SortKey(m.Ordinal + 1)}
}

// skipsForSamples reports whether samples pass a step by, and notes why.
func (p *previewer) skipsForSamples(step string, capabilities route.MiddlewareCapabilities) bool {
	switch {
	case !p.hasSamples:
		return false
	case slices.Contains(p.skipped, step):
		p.note(step + " is skipped")
	case capabilities.Codec:
		p.note(step + " isn't tested, because samples aren't encoded")
	case capabilities.InboxTTL > 0:
		p.note(step + " isn't tested, because the output removes the duplicates")
	default:
		return false
	}

	return true
}
