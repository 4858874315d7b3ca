package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/create"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/encode"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/typed/tabular"
)

// An output that fits its table to the records keeps the messages of each transaction until its commit. It alters
// the table before BEGIN, and then encodes them.
//
// A statement that widens one version of a column could narrow a later one. So it runs under a lock that all writers
// take, after a check that the table still has the shape of the plan, and on a session that the next claim ends.

// alterer is the part of a driver that alters its table.
type alterer interface {
	server() create.Server
	// presentTarget reads the table again if its shape has changed, or if isStale. It returns nil if it is missing.
	presentTarget(ctx context.Context, isStale bool) (*encode.Target, error)
	// alterTable returns errAltered, and changes nothing, if the plan is out of date. After other errors, it also
	// returns the statements that it has tried.
	alterTable(ctx context.Context, plan *create.Plan) (statements []string, err error)
}

// maxRefits bounds how often one commit starts again. Each time, a partition has altered the table.
const maxRefits = 100

// commitRefitting is commit, but continues if another partition alters the table meanwhile.
func (c *committer) commitRefitting(ctx context.Context, txn *tx.Txn, swap *connectors.Swap) error {
	messages := txn.Messages()
	for try := 1; ; try++ {
		err := c.commit(ctx, txn, swap)
		if !errors.Is(err, errAltered) || messages == nil || !c.out.Config.FitsTable() || c.out.Config.Loads() || try == maxRefits {
			return err
		}

		if err := c.driver.Rollback(ctx); err != nil {
			return err
		}

		txn.Unencode(messages)
	}
}

// fitTable is driver.ensureTarget, but also alters the table if the settings allow it.
func (c *committer) fitTable(ctx context.Context, txn *tx.Txn) (*encode.Target, error) {
	if !c.out.Config.FitsTable() {
		return c.driver.ensureTarget(ctx, txn, nil)
	}

	isChanged := false
	for try := range maxRefits {
		target, err := c.driver.presentTarget(ctx, try > 0)
		if err != nil {
			return nil, err
		}

		plan, err := c.planTable(ctx, target, txn)
		switch {
		case err != nil:
		case target == nil:
			if target, err = c.driver.ensureTarget(ctx, txn, plan); target == nil {
				return nil, err
			}
		case plan.IsEmpty():
			if isChanged && plan.Freedom == create.MayRetype {
				c.noteTypes(target.Table)
			}

			return target, nil
		default:
			err = c.applyPlan(ctx, plan)
		}

		if isChanged = true; err != nil && !errors.Is(err, errAltered) {
			return nil, err
		}
	}

	return nil, c.wrapError(opCheckTable, fmt.Errorf("it doesn't fit the records after %d changes", maxRefits))
}

func (c *committer) planTable(ctx context.Context, target *encode.Target, txn *tx.Txn) (_ *create.Plan, err error) {
	cfg := c.out.Config
	request := create.Request{Config: cfg, Messages: txn.Messages(), Table: &tableinfo.Table{}, RouteUID: c.claim.RouteUID}
	if c.edits != nil {
		request.Edits = c.edits.Clone()
	}

	isCreator := cfg.InfersTypes()
	if target != nil {
		request.Table = target.Table
	}

	if target != nil && isCreator {
		if isCreator, err = create.IsCreator(ctx, c.driver.server(), target.Table, c.claim.RouteUID); err != nil {
			return nil, c.wrapError(opCheckTable, err)
		}
	}

	switch {
	case c.state.isOpen && !cfg.Evolves(): // a load has begun
	case isCreator:
		request.Freedom, request.Surveyed = create.MayRetype, *tabular.GuessesFor(c.out.Scope, c.claim.Route, c.claim.Leg)
	case cfg.Evolves():
		request.Freedom = create.MayWiden
	case !c.hasNotedTable:
		c.hasNotedTable = true
		c.claim.Log.Warn("table "+cfg.QuotedTable()+" exists already, so it keeps its columns and their types", logging.Surprise)
	}

	return create.NewPlan(request)
}

func (c *committer) applyPlan(ctx context.Context, plan *create.Plan) error {
	if err := c.discardLoad(ctx); err != nil {
		return err
	}

	statements, err := c.driver.alterTable(ctx, plan)
	sql := strings.Join(statements, "; ")
	if err != nil {
		return c.explainAlterError(ctx, sql, err)
	}

	c.claim.Log.Info("table altered", "sql", sql)
	for _, warning := range plan.Warnings() {
		c.claim.Log.Warn(warning, logging.Surprise)
	}

	return nil
}

var errTableBusy = errors.New("another writer is altering it")

func (c *committer) explainAlterError(ctx context.Context, sql string, err error) error {
	op := "alter table " + c.out.Config.QuotedTable()
	class := c.out.Dialect.Classify(err)

	switch {
	case errors.Is(err, errAltered):
		return err
	case postgres.Code(err) == postgres.CodeLockTimeout, mysql.Code(err) == mysql.CodeLockTimeout:
		err = fmt.Errorf("other sessions have held it for %s, so the route tries again later: %w", config.AlterLockTimeout, err)
	case sql == "", ctx.Err() != nil:
	case class == connectors.ClassPermanent, class == connectors.ClassData, postgres.Code(err) == postgres.CodeCanceled:
		return connectors.Permanent(fmt.Errorf("route %s: %s: %s: %v", c.claim.Route, c.out.Dialect, op, err), "remove the cause, or run this as the table's owner: "+sql)
	}

	return c.wrapError(op, err)
}

// ownerSQL finds the checkpoint record with a key and a run.
func (c *committer) ownerSQL() string {
	d := c.out.Dialect
	return "SELECT 1 FROM " + cmp.Or(c.state.checkpoints, ckpt.DefaultTable) + " WHERE " + d.QuoteNames("key") + " = " + d.Parameter(1) + " AND run = " + d.Parameter(2)
}

// authorize returns the statements of a plan, if this run still owns its partition. A run that froze between two
// commits had no session for the claim to end.
func (c *committer) authorize(ctx context.Context, plan *create.Plan) ([]string, error) {
	statements, err := plan.Statements(ctx, c.driver.server())
	if err != nil {
		return nil, err
	}

	isOwner, err := c.driver.server().Exists(ctx, c.ownerSQL(), c.claim.Key, c.claim.Record.Run)
	switch {
	case err != nil:
		return nil, err
	case !isOwner:
		return nil, checkpoint.ErrFenced
	}

	return statements, c.claim.Gate()
}
