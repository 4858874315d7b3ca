package postgrescdc

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

const unsentRows = ", and the server sends no changes for the rows that it had"

// compareRows reports what may have changed the rows of a table that was published all the time.
func (w *watcher) compareRows(ctx context.Context, conn *pgx.Conn, m *member, hasNewFile, isAltered bool) error {
	if m.hasPartitions || m.relation == nil {
		return nil
	}

	if err := w.compareAttachment(ctx, conn, m); err != nil {
		return err
	}

	var changed dial.ColumnChanges
	if w.outlines != nil {
		changed = m.relation.ChangesSince(w.outlines[m.oid].Outline)
	}

	// TRUNCATE and VACUUM FULL also give a table a new file. The first finding counts.
	for _, finding := range []struct {
		holds bool
		row   string // the condition for a row that the table must have, if any
		fact  cdc.Fact
		event string
	}{
		{hasNewFile && isAltered, rewrittenRow, cdc.Converted, "was rewritten by ALTER TABLE"},
		{hasNewFile && changed.IsRetyped, rowBeforeAlter, cdc.Converted, "was rewritten by ALTER TABLE"},
		{changed.HasRenamedLabel, anyRow, cdc.Converted, "has an enum whose label was renamed"},
		{changed.IsFilled && cdc.FollowsColumns(w.source.spec), anyRow, cdc.Converted, "got a column with a default"},
		{hasNewFile && m.isPartition && m.isViaRoot, "", cdc.Suspected, "may have been truncated without its root"},
		{hasNewFile && changed.IsTouched, "", cdc.Suspected, "may have been rewritten by ALTER TABLE"},
		{hasNewFile && isAltered, rowBeforeAlter, cdc.Suspected, "may have been rewritten by ALTER TABLE"},
		{changed.IsRenamed || changed.IsRetyped, "", cdc.Altered, "has other columns"},
		{changed.IsFilled, anyRow, cdc.Altered, "has other columns"},
	} {
		var err error
		if finding.holds && finding.row != "" {
			finding.holds, err = m.mayHaveRow(ctx, conn, finding.row)
		}

		if err != nil {
			return err
		}

		if finding.holds {
			return w.reportFact(finding.fact, m.name, finding.event+unsentRows)
		}
	}

	return nil
}

// compareAttachment reports rows that have left or joined a root, although their table stays in the publication.
func (w *watcher) compareAttachment(ctx context.Context, conn *pgx.Conn, m *member) error {
	known := w.outlines[m.oid]
	if w.outlines == nil || known.Attachment == hashPath(m.attachment) {
		return nil
	}

	if known.Attachment != 0 {
		if err := w.reportDetached(m.name); err != nil {
			return err
		}
	}

	if m.attachment == "" {
		return nil
	}

	if found, err := m.mayHaveRow(ctx, conn, rowBeforePath, m.attachment); err != nil || !found {
		return err
	}

	return w.reportFact(cdc.Rewritten, m.name, "was attached"+unsentRows)
}

// compareNewTable reports the rows that a table had before it joined, and what has happened to it since.
func (w *watcher) compareNewTable(ctx context.Context, conn *pgx.Conn, m *member) error {
	if err := w.reportJoined(ctx, conn, m, "joined the publication"); err != nil {
		return err
	}

	return w.compareRows(ctx, conn, m, m.file != strconv.FormatUint(uint64(m.oid), 10), m.isAltered) // the first file of a table has its number
}

// reportLeaving reports a table that the publication had at the last look.
func (w *watcher) reportLeaving(oid uint32) error {
	known, ok := w.outlines[oid]
	if !ok {
		known.Name = "with the OID " + strconv.FormatUint(uint64(oid), 10)
	}

	return w.reportDropped(known.Name, known.IsPartition)
}

func (w *watcher) reportDropped(name string, isPartition bool) error {
	fact := cdc.Dropped
	if isPartition {
		fact = cdc.Purged
	}

	if fact.Stops(w.source.config.Consume, w.source.config.OnRewrite) {
		return w.reportFact(fact, name, "was dropped or has left the publication"+unsentRows)
	}

	w.log.Warn("a table was dropped or has left the publication; the output keeps its rows and gets no more changes", "table", name)
	return nil
}

func (w *watcher) reportDetached(name string) error {
	return w.reportFact(cdc.Purged, name, "was detached from its root"+unsentRows)
}

// reportFact stops the route or warns, as its settings say.
func (w *watcher) reportFact(fact cdc.Fact, table, what string) error {
	if !fact.Stops(w.source.config.Consume, w.source.config.OnRewrite) {
		w.log.Warn("the output may have a gap: a table "+what+" ("+remedy.RowsMissing(w.source.spec)+")", "table", table)
		return nil
	}

	return w.source.gapWithHint(fmt.Errorf("table %s %s: %w", table, what, connectors.ErrGap), remedy.RowsUnlogged(w.source.spec))
}
