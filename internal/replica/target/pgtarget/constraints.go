package pgtarget

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// constraintsSQL describes what limits the writes to the table $1 and its partitions. With $2, the session skips triggers.
const constraintsSQL = `WITH RECURSIVE tree(oid) AS (SELECT $1::int8::oid
		UNION ALL SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = tree.oid JOIN pg_class c ON c.oid = inhrelid WHERE relispartition),
	keys AS (SELECT k.* FROM pg_trigger JOIN pg_constraint k ON k.oid = tgconstraint WHERE tgrelid = ANY (ARRAY(TABLE tree)) AND contype = 'f' AND NOT $2)
	SELECT EXISTS (TABLE keys) AS hasforeignkeys,
		EXISTS (SELECT FROM pg_trigger WHERE tgrelid = ANY (ARRAY(TABLE tree)) AND NOT tgisinternal
			AND tgenabled::text IN ('A', CASE WHEN $2 THEN 'R' ELSE 'O' END)) AS hastriggers,
		EXISTS (SELECT FROM pg_index JOIN pg_class x ON x.oid = indexrelid
			WHERE indrelid = ANY (ARRAY(TABLE tree OFFSET 1)) AND (indisunique OR indisexclusion) AND NOT relispartition) AS hasuniquepartition,
		(SELECT bool_or(ev_type = '2') AND bool_and(ev_enabled = 'D' OR ev_enabled::text = CASE WHEN $2 THEN 'O' ELSE 'R' END)
			FROM pg_rewrite WHERE ev_class = $1::int8::oid AND ev_type IN ('2', '3')) AS hasidlerule,
		(SELECT json_agg(DISTINCT ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = confrelid AND attnum = ANY (confkey) ORDER BY 1))
			FROM keys WHERE confrelid IN (TABLE tree) AND (confupdtype IN ('c', 'n', 'd') OR confdeltype IN ('c', 'n', 'd'))) AS cascading`

// readConstraints completes the plan for a table.
func (s *session) readConstraints(ctx context.Context, p *plan, table *postgres.Relation) error {
	var found []struct {
		HasForeignKeys, HasTriggers, HasUniquePartition, HasIdleRule bool
		Cascading                                                    [][]string
	}
	if err := postgres.QueryJSON(ctx, s.conn, &found, constraintsSQL, table.OID, s.skipsTriggers); err != nil {
		return s.WrapError("describe "+table.FullName().String(), err)
	}

	unique := slices.DeleteFunc(table.Indexes, func(i postgres.Index) bool { return !i.IsUnique && !i.IsLate })
	p.hasForeignKeys, p.lacksUpsert = found[0].HasForeignKeys, found[0].HasIdleRule && len(p.from.Key) > 0
	p.hasTriggers = found[0].HasTriggers
	p.mayRefuse = p.hasForeignKeys || found[0].HasUniquePartition || len(unique) > min(len(p.from.Key), 1)

	for _, names := range found[0].Cascading {
		columns := lists.Map(names, p.from.Find)
		if !slices.Contains(columns, -1) && slices.ContainsFunc(p.from.Key, func(i int) bool { return !slices.Contains(columns, i) }) {
			p.cascading = append(p.cascading, columns)
		}
	}

	return nil
}

// checkOrder returns db.ErrOrder if one statement would apply a set wrongly without an error. Actions of foreign keys run
// at its end. If one row gives up a value and another takes it, they would hit the children of the second.
func (s *session) checkOrder(ctx context.Context, set *db.Set, p *plan) error {
	if p.lacksUpsert && p.hasForeignKeys && len(set.Deletes) > 0 && len(set.Inserts) > 0 { // the insert would still see a deleted row with an equal key
		return fmt.Errorf("%w: %s has a rule", db.ErrOrder, set.Name)
	}

	if set.Truncate || len(set.Deletes)+len(set.Patches)+len(set.Updates) == 0 {
		return nil
	}

	for _, columns := range p.cascading {
		isTaken, err := s.hasMatch(ctx, p, set, columns, p.from.Key)
		if err != nil {
			return s.WrapError("apply changes to "+set.Name.String(), err)
		}

		if isTaken {
			return fmt.Errorf("%w: another row of %s has the same %s", db.ErrOrder, set.Name, postgres.QuoteColumns(p.from, columns))
		}
	}

	return nil
}

// hasMatch reports whether a stored row is equal to a new row of a set in some columns, and differs in others.
func (s *session) hasMatch(ctx context.Context, p *plan, set *db.Set, equal, different []int) (bool, error) {
	rows := slices.Concat(set.Patches, set.Updates, set.Inserts)
	if len(rows) == 0 {
		return false, nil
	}

	s.builder.arrays.Reset()
	values, err := s.builder.addValues(p, slices.Compact(slices.Sorted(slices.Values(slices.Concat(equal, different)))), rows)
	if err != nil {
		return false, err
	}

	sql := "SELECT FROM " + p.only + " t, " + values + " WHERE " + postgres.JoinColumns(equal, " AND ", p.hasKey) + " AND NOT (" + postgres.JoinColumns(different, " AND ", p.hasKey) + ")"
	tag, err := s.conn.PgConn().ExecParams(ctx, sql, s.builder.arrays.Params(), nil, postgres.BinaryFormat, nil).Close()
	return tag.RowsAffected() > 0, err
}

// fixedValues returns the columns outside the key that no update may set.
func (p *plan) fixedValues() (columns []int) {
	for i := range p.fields {
		if p.fields[i].isFixed && len(p.from.Key) > 0 && !slices.Contains(p.from.Key, i) {
			columns = append(columns, i)
		}
	}

	return columns
}

// allowIdentities unfixes the identity columns of a table if a set changes one.
func (s *session) allowIdentities(ctx context.Context, set *db.Set, p *plan) (err error) {
	isChanged := len(set.Moves) > 0 && slices.ContainsFunc(p.from.Key, func(i int) bool { return p.fields[i].isFixed })
	if fixed := p.fixedValues(); len(fixed) > 0 && !isChanged && !set.Truncate {
		isChanged, err = s.hasMatch(ctx, p, withOldKey(set), p.from.Key, fixed)
	}

	if isChanged {
		err = s.unfixIdentities(ctx, p)
	}

	return s.WrapError("change an identity column of "+set.Name.String(), err)
}

// withOldKey turns a move into an update that keeps the key.
func withOldKey(set *db.Set) *db.Set {
	if len(set.Moves) == 0 {
		return set
	}

	row := slices.Clone(set.Moves[0].New)
	for _, i := range set.From.Key {
		row[i] = set.Moves[0].Old[i]
	}

	return &db.Set{Updates: []db.Row{row}}
}

// allowStagedIdentities is allowIdentities for the rows of a staging table.
func (s *session) allowStagedIdentities(ctx context.Context, p *plan, staging string) error {
	fixed := p.fixedValues()
	if len(fixed) == 0 {
		return nil
	}

	var isChanged bool
	err := s.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+p.only+" t, "+staging+" s WHERE "+p.areEqual(p.from.Key)+" AND NOT ("+p.areEqual(fixed)+"))").Scan(&isChanged)
	if !isChanged {
		return err
	}

	return s.unfixIdentities(ctx, p)
}

// unfixIdentities lets updates set the columns that are GENERATED ALWAYS, until the transaction ends. Deleting and
// inserting the row instead would run the actions of foreign keys.
func (s *session) unfixIdentities(ctx context.Context, p *plan) error {
	if err := s.runDeferredChecks(ctx); err != nil {
		return err
	}

	var statements []string
	for i := range p.fields {
		if column := &p.fields[i]; column.isFixed {
			alter := "ALTER TABLE " + p.quoted + " ALTER COLUMN " + column.quoted + " SET GENERATED "
			column.isFixed, statements, s.refix = false, append(statements, alter+"BY DEFAULT"), append(s.refix, alter+"ALWAYS")
		}
	}

	return s.exec(ctx, statements...)
}

// prepareAlter comes before a table gets another definition, and before a commit with unfixed identities.
func (s *session) prepareAlter(ctx context.Context) error {
	clear(s.plans)
	if err := s.runDeferredChecks(ctx); err != nil || len(s.refix) == 0 {
		return s.WrapError("check deferred constraints", err)
	}

	statements := s.refix
	s.refix = nil
	return s.WrapError("restore an identity column", s.exec(ctx, statements...))
}

// runDeferredChecks is needed because the server doesn't alter a table with pending checks. Those that fail stay
// pending, since later changes may satisfy them.
func (s *session) runDeferredChecks(ctx context.Context) error {
	if !s.isInTransaction() {
		return nil
	}

	err := s.attempt(ctx, "SET CONSTRAINTS ALL IMMEDIATE", "SET CONSTRAINTS ALL DEFERRED")
	if strings.HasPrefix(postgres.Code(err), "23") {
		return nil
	}

	return err
}
