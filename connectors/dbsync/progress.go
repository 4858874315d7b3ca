package dbsync

import (
	"cmp"
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// slotTimeout keeps a source that hangs from hiding the tables, which the target knows.
const slotTimeout = 3 * time.Second

var _ connectors.SyncReporter = (*source)(nil)

// SyncProgress implements connectors.SyncReporter.
func (s *source) SyncProgress(ctx context.Context) (connectors.SyncProgress, error) {
	progress := connectors.SyncProgress{SlotBytes: -1}
	status, err := s.sync.Status(ctx)
	if err != nil {
		return progress, err
	}

	for _, table := range status.Tables {
		described := describeTable(table)
		if s.sync.Auditor != nil && (table.Audit != nil || table.IsFollowed()) {
			last := cmp.Or(table.Audit, &state.AuditResult{Rows: -1})
			described.Audit = &connectors.SyncAudit{Rows: last.Rows, EqualAt: last.EqualAt, Difference: last.Difference, Fix: last.Fix, Problem: last.Problem}
		}

		progress.Tables = append(progress.Tables, described)
	}

	if _, hasSlots := s.sync.Source.(db.Retainer); hasSlots && status.Slot != "" && !status.IsFinished {
		ctx, cancel := context.WithTimeout(ctx, slotTimeout)
		defer cancel()

		progress.Slot = status.Slot
		if bytes, err := s.sync.MeasureSlot(ctx, status.Slot); err == nil {
			progress.SlotBytes = bytes
		}
	}

	return progress, nil
}

func describeTable(table replica.TableStatus) connectors.SyncTable {
	out := connectors.SyncTable{Name: table.Name.String(), Phase: string(table.Phase), Copied: -1, Estimate: -1, Reason: table.Reason}
	if table.Unlogged != nil {
		out.Unlogged, out.Fix = table.Unlogged.What, table.Unlogged.Fix
	}

	switch table.Phase {
	case replica.PhaseCopying, replica.PhaseIndexing, replica.PhaseCatchingUp:
		out.Copied = table.Copied
		if table.Estimate > 0 || table.Phase != replica.PhaseCopying {
			out.Estimate = table.Estimate
		}
	}

	return out
}
