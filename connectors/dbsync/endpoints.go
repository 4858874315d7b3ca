package dbsync

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/lagtrail"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var errAlone = connectors.Permanent(errors.New("sync must be both the input and the only output of its route"), "")

// source checks the route and measures its lag. The writer does the reading.
type source struct {
	spec   *route.Spec
	sync   *replica.Sync
	trails lagtrail.Set[db.Position]
	slot   replica.SlotMeter
}

var (
	_ connectors.Connector    = (*source)(nil)
	_ connectors.Warner       = (*source)(nil)
	_ connectors.Backlogger   = (*source)(nil)
	_ connectors.DirectWriter = (*writer)(nil)
)

func newSource(_ any, site connectors.Site) (connectors.Source, error) {
	if site.IsNested {
		return nil, errAlone
	}

	config, err := syncConfig(site.Spec, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}

	sync, err := systems.Open(config)
	if err != nil {
		return nil, err
	}

	return &source{spec: site.Spec, sync: sync, slot: replica.SlotMeter{Sync: sync}}, nil
}

// Partitions returns one partition: a log has one order.
func (*source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "database"}}, nil
}

// Identify leaves the comparison to the target, which keeps the position.
func (*source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

func (s *source) Connect(ctx context.Context) error {
	_, _, err := s.sync.Source.Identify(ctx)
	return err
}

func (s *source) Check(ctx context.Context) error {
	problems, err := s.sync.Check(ctx)
	if problems = slices.DeleteFunc(problems, func(problem db.Problem) bool { return problem.IsWarning }); len(problems) > 0 {
		return connectors.Permanent(&check.ProblemsError{Problems: problems}, "")
	}

	return err
}

func (s *source) Warnings(ctx context.Context) (warnings []string, err error) {
	problems, err := s.sync.Check(ctx)
	for _, problem := range problems {
		if problem.IsWarning {
			warnings = append(warnings, (&check.ProblemsError{Problems: []db.Problem{problem}}).Error())
		}
	}

	return warnings, err
}

func (*source) Open(context.Context, connectors.Claim) (connectors.Reader, error) {
	return reader{}, nil
}

func (s *source) Close() error { return s.sync.Close() }

// reader is never read, see connectors.DirectWriter.
type reader struct{}

func (reader) Read(context.Context) (*message.Batch, error)   { return nil, errAlone }
func (reader) Settle(context.Context, message.Position) error { return nil }
func (reader) Lag() int64                                     { return -1 }
func (reader) Close() error                                   { return nil }

func newSink(_ any, site connectors.Site) (connectors.Sink, error) {
	if site.Leg != connectors.LegOut {
		return nil, errAlone
	}

	return connectors.OpenFunc(func(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
		config, err := syncConfig(site.Spec, claim.Log)
		if err != nil {
			return nil, err
		}

		sync, err := systems.Resume(ctx, config)
		if err != nil {
			return nil, err
		}

		return &writer{sync, claim}, nil
	}), nil
}

// writer is one run of the sync, with its own connections.
type writer struct {
	sync  *replica.Sync
	claim connectors.Claim
}

func (w *writer) Run(ctx context.Context, committed func(rows int64, position string)) error {
	commitGate := w.claim.Gate
	if w.claim.Spec.Output.SinkCapabilities().Repeat == route.RepeatByTransaction {
		commitGate = w.claim.CommitGate()
	}

	return w.sync.Run(ctx, replica.Job{
		Owner: w.owner(), Drains: w.claim.Spec.ExitOnEmpty, Gate: w.claim.Gate, CommitGate: commitGate, SetUnresumable: w.claim.SetUnresumable,
		OnCommit: func(rows int64, position db.Position) { committed(rows, string(position)) },
	})
}

func (w *writer) owner() state.Owner {
	return state.Owner{ID: w.claim.RouteUID, Epoch: w.claim.Epoch, Series: w.claim.Series}
}

// CheckFence returns nil if the target still names this run as its owner.
func (w *writer) CheckFence(ctx context.Context) error { return w.sync.CheckOwner(ctx, w.owner()) }

func (w *writer) Close() error { return w.sync.Close() }
