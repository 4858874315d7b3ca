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
func (r *reader) compareRows(ctx context.Context, conn *pgx.Conn, m *member, hasNewFile, isAltered bool) error {
	if m.hasPartitions || m.relation == nil {
		return nil
	}

	if err := r.compareAttachment(ctx, conn, m); err != nil {
		return err
	}

	var changed dial.ColumnChanges
	if r.outlines != nil {
		changed = m.relation.ChangesSince(r.outlines[m.oid].Outline)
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
		{changed.IsFilled && cdc.FollowsColumns(r.spec), anyRow, cdc.Converted, "got a column with a default"},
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
			return r.reportFact(finding.fact, m.name, finding.event+unsentRows)
		}
	}

	return nil
}

// compareAttachment reports rows that have left or joined a root, although their table stays in the publication.
func (r *reader) compareAttachment(ctx context.Context, conn *pgx.Conn, m *member) error {
	known := r.outlines[m.oid]
	if r.outlines == nil || known.Attachment == hashPath(m.attachment) {
		return nil
	}

	if known.Attachment != 0 {
		if err := r.reportDetached(m.name); err != nil {
			return err
		}
	}

	if m.attachment == "" {
		return nil
	}

	if found, err := m.mayHaveRow(ctx, conn, rowBeforePath, m.attachment); err != nil || !found {
		return err
	}

	return r.reportFact(cdc.Rewritten, m.name, "was attached"+unsentRows)
}

// compareNewTable reports the rows that a table had before it joined, and what has happened to it since.
func (r *reader) compareNewTable(ctx context.Context, conn *pgx.Conn, m *member) error {
	if err := r.reportJoined(ctx, conn, m, "joined the publication"); err != nil {
		return err
	}

	return r.compareRows(ctx, conn, m, m.file != strconv.FormatUint(uint64(m.oid), 10), m.isAltered) // the first file of a table has its number
}

// reportLeaving reports a table that the publication had at the last look.
func (r *reader) reportLeaving(oid uint32) error {
	known, ok := r.outlines[oid]
	if !ok {
		known.Name = "with the OID " + strconv.FormatUint(uint64(oid), 10)
	}

	return r.reportDropped(known.Name, known.IsPartition)
}

func (r *reader) reportDropped(name string, isPartition bool) error {
	fact := cdc.Dropped
	if isPartition {
		fact = cdc.Purged
	}

	if fact.Stops(r.config.Consume, r.config.OnRewrite) {
		return r.reportFact(fact, name, "was dropped or has left the publication"+unsentRows)
	}

	r.claim.Log.Warn("a table was dropped or has left the publication; the output keeps its rows and gets no more changes", "table", name)
	return nil
}

func (r *reader) reportDetached(name string) error {
	return r.reportFact(cdc.Purged, name, "was detached from its root"+unsentRows)
}

// reportFact stops the route or warns, as its settings say.
func (r *reader) reportFact(fact cdc.Fact, table, what string) error {
	if !fact.Stops(r.config.Consume, r.config.OnRewrite) {
		r.claim.Log.Warn("the output may have a gap: a table "+what+" ("+remedy.RowsMissing(r.spec)+")", "table", table)
		return nil
	}

	return r.gapWithHint(fmt.Errorf("table %s %s: %w", table, what, connectors.ErrGap), remedy.RowsUnlogged(r.spec))
}
