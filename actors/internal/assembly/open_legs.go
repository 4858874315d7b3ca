package assembly

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/rows/displaced"
)

// OpenLeg is an output that is being opened: it has a connection first, then a writer.
type OpenLeg struct {
	*Leg
	Prepared connectors.Prepared // nil once the writer owns the connection
	Claim    connectors.Claim
	Writer   connectors.Writer
	Removals *deleteguard.Output // see CheckLoops
	// Rereads: other records may now be before its position, so it must not skip them.
	Rereads bool
}

// CloseLegs closes the legs that no pipeline has taken over.
func CloseLegs(legs []*OpenLeg) {
	for _, leg := range legs {
		if leg.Prepared != nil {
			_ = leg.Prepared.Close()
		}

		if leg.Writer != nil {
			_ = leg.Writer.Close()
		}
	}
}

// PrepareLegs connects to the outputs. After an error it returns what was opened.
func PrepareLegs(ctx context.Context, rt *Runtime, partition connectors.Partition) (legs []*OpenLeg, err error) {
	for _, leg := range rt.Legs {
		prepared, err := leg.Sink.Prepare(ctx, partition)
		if err != nil {
			return legs, leg.DescribeError(fmt.Errorf("prepare sink: %w", err))
		}

		legs = append(legs, &OpenLeg{Leg: leg, Prepared: prepared})
	}

	return legs, nil
}

// OpenWriter opens the writer. With wasSet, it gives up a state that the output no longer matches.
func (l *OpenLeg) OpenWriter(ctx context.Context, wasSet bool) (err error) {
	l.Claim.Removals.Output = l.Removals
	rows := displaced.Load(l.Claim.Leg, l.Claim.Record.Displaced)
	rows.Advice = remedy.SwapInterrupted(l.Claim.Spec)
	deleteguard.SetDisplaced(&l.Claim.Removals, rows)

	l.Writer, err = l.Prepared.Open(ctx, l.Claim)
	if !wasSet || l.Claim.Record.SinkState == nil || !errors.Is(err, checkpoint.ErrRegressed) {
		return err
	}

	next := l.Claim.Record
	next.SinkState = nil
	if err := CommitRecord(ctx, l.Store, &l.Claim, next); err != nil {
		return err
	}

	_ = l.Prepared.Close()
	if l.Prepared, err = l.Sink.Prepare(ctx, l.Claim.Partition); err != nil {
		l.Prepared = nil
		return err
	}

	l.Writer, err = l.Prepared.Open(ctx, l.Claim)
	return err
}

// OwnsState reports whether the SinkState of a record belongs to the leg's sink.
func (l *Leg) OwnsState(partition connectors.Partition, state []byte) bool {
	owner, ok := l.Sink.(connectors.StateOwner)
	return ok && owner.OwnsState(partition, state)
}

// DescribeError adds the name of the leg, if the route has several.
func (l *Leg) DescribeError(err error) error {
	if l.Through == nil {
		return err
	}

	return cause.Mark(fmt.Errorf("output %s: %w", l.Name, err), cause.Cause{Leg: l.Name})
}

// ShownName returns the name of the leg, or "" if it is the only output.
func (l *Leg) ShownName() string {
	if l.Through == nil {
		return ""
	}

	return l.Name
}
