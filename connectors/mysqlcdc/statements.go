package mysqlcdc

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
)

// maxDropped bounds the names of dropped tables in a position. The oldest ones are forgotten.
const maxDropped = 100

// handleStatement finds changes that come as statements.
func (r *reader) handleStatement(ctx context.Context, entry *capture.Entry) error {
	before := r.transaction.dropped
	for _, effect := range entry.Statement.Effects {
		if err := r.handleEffect(ctx, effect.Kind, effect.Table); err != nil {
			r.transaction.dropped = before // after an interruption, the statement is handled again
			return err
		}
	}

	return r.followTypes(entry)
}

// handleEffect follows something for which the log has no rows, or reports it.
func (r *reader) handleEffect(ctx context.Context, kind binlog.EffectKind, name binlog.Name) error {
	if kind == binlog.Write {
		return r.checkWrite(ctx, name)
	}

	if !r.isOurs(name) {
		return nil
	}

	clear(r.catalog)
	wasDropped := slices.Contains(r.transaction.dropped, name.String())
	if wasDropped && (kind == binlog.Create || kind == binlog.Arrive) {
		r.transaction.forgetDropped(name)
	}

	if kind != binlog.Drop && r.wasCopiedLater(name) {
		return nil
	}

	switch kind {
	case binlog.Truncate:
		return r.truncate(ctx, name)
	case binlog.Create:
		if wasDropped {
			return r.truncate(ctx, name)
		}
	case binlog.Drop:
		if name.Table == "" {
			return r.reportRewrite(cdc.Rewritten, "dropped the database "+name.Schema)
		}

		if kept := r.transaction.dropped; !wasDropped {
			r.claim.Log.Warn("a table was dropped or renamed, which sends no deletes", "table", name.String())
			r.transaction.dropped = append(slices.Clone(kept[max(0, len(kept)+1-maxDropped):]), name.String())
		}
	case binlog.Arrive:
		// With capture_new, the existing rows of a new name aren't wanted.
		if wasDropped || r.tables[name.Schema] != nil || r.config.Consume == "capture_all" {
			return r.reportRewrite(cdc.Rewritten, "renamed another table to "+name.String())
		}
	case binlog.Rewrite:
		return r.reportRewrite(cdc.Rewritten, "added or removed rows of "+name.String()+" with ALTER TABLE")
	case binlog.Alter:
		r.claim.Log.Warn("columns were added or altered, which sends no changes for the existing rows", "table", name.String())
	}

	return nil
}

func (t *transaction) forgetDropped(name binlog.Name) {
	t.dropped = slices.DeleteFunc(slices.Clone(t.dropped), func(dropped string) bool { return dropped == name.String() })
}

// truncate makes the deletion of all rows pending.
func (r *reader) truncate(ctx context.Context, name binlog.Name) error {
	present, err := r.presentTable(ctx, name)
	if err != nil {
		return err
	}

	if r.transaction.isPartlyCopied {
		r.forgetViews(name)
	}

	r.pending = pendingRows{table: tableOfPresent(present), Rows: capture.Rows{Op: message.OpTruncate}}
	return nil
}

// reportRewrite applies on_rewrite to something that the transaction did.
func (r *reader) reportRewrite(fact cdc.Fact, what string) error {
	return r.applyOnRewrite(fact, fmt.Sprintf("transaction %s %s, and the log doesn't have these rows", r.transaction.gtid, what))
}

func (r *reader) applyOnRewrite(fact cdc.Fact, problem string) error {
	if !fact.Stops(r.config.Consume, r.config.OnRewrite) {
		r.claim.Log.Warn(problem)
		return nil
	}

	return r.GapWithHint(fmt.Errorf("%s: %w", problem, connectors.ErrGap), remedy.RowsUnlogged(r.spec))
}

// checkWrite reports a statement that may have changed our rows.
func (r *reader) checkWrite(ctx context.Context, name binlog.Name) error {
	_, isOurSchema := r.tables[name.Schema]
	isOurs := r.isOurs(name)
	if isOurSchema && !isOurs { // a view may stand for one of our tables
		var err error
		if isOurs, err = r.conn.IsView(ctx, name); err != nil {
			return err
		}
	}

	if isOurs {
		return r.Gap(fmt.Errorf("transaction %s changed rows of %s with binlog_format = STATEMENT, so the log has no rows: %w", r.transaction.gtid, name, connectors.ErrGap))
	}

	if !r.sawStatements && !capture.IsSystemSchema(name.Schema) {
		r.claim.Log.Warn("a session changed another table with binlog_format = STATEMENT, so the log lacks what its triggers did", "table", name.String())
		r.sawStatements = true
	}

	return nil
}
