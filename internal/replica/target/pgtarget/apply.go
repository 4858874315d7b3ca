package pgtarget

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

// maxParameters is the protocol's limit for one statement.
const maxParameters = 1<<16 - 1

// statement writes some rows of a set. Its parameters are in statementBuilder.arrays.
type statement struct {
	sql string
	// scansRange means that it reads a range of keys at once, instead of looking each one up.
	scansRange bool
	// expected is the number of rows that it should find. Those that it doesn't are added to missing, unless that is nil.
	expected int
	missing  *int
}

// statementBuilder turns rows into the text of statements, and collects their values as parameters. It sends nothing.
type statementBuilder struct {
	converter *db.Converter
	// fit converts a value for its column.
	fit func(f *field, value []byte) (colconv.Value, error)

	arrays postgres.ColumnArrays
	text   []byte // of one value
}

func (s *session) Apply(ctx context.Context, sets []*db.Set) error {
	plans := make([]*plan, len(sets))
	for i, set := range sets {
		var err error
		if plans[i], err = s.planFor(ctx, set.Name, set.From); err != nil {
			return err
		}

		if err := s.checkOrder(ctx, set, plans[i]); err != nil {
			return err
		}

		if err := s.allowIdentities(ctx, set, plans[i]); err != nil {
			return err
		}
	}

	if isApplied, err := s.applyOptimistically(ctx, sets, plans); isApplied || err != nil {
		return s.wrapApplyError(sets, err)
	}

	mayRefuse := len(sets[0].Moves) > 0 || slices.ContainsFunc(plans, func(p *plan) bool { return p.mayRefuse })
	batch, steps, err := s.makeBatch(sets, plans, mayRefuse, s.upsertSteps)
	if errors.Is(err, db.ErrOrder) {
		return err
	}

	if s.missedUpdates = 0; err == nil {
		if mayRefuse {
			batch.ExecParams("RELEASE attempt", nil, nil, nil, nil)
		}

		err = countMissing(s.conn.PgConn().ExecBatch(ctx, batch), steps)
	}

	if code := postgres.Code(err); mayRefuse && (code == postgres.CodeUnique || code == postgres.CodeForeignKey || code == postgres.CodeExclusion) {
		if undoErr := s.undoAttempt(ctx); undoErr != nil {
			return s.WrapError("apply changes", undoErr)
		}

		return fmt.Errorf("%w: %w", db.ErrOrder, err)
	}

	if err == nil && s.missedUpdates > 0 {
		return s.upsertUpdates(ctx, sets, plans)
	}

	if set := sets[0]; err == nil && len(set.Moves) > 0 && set.Missing > 0 && !slices.ContainsFunc(set.Moves[0].New, db.IsUnchanged) {
		set.Missing = 0 // a foreign key of the target may have moved the row already
		return s.Apply(ctx, []*db.Set{{Placement: set.Placement, Inserts: []db.Row{set.Moves[0].New}}})
	}

	return s.wrapApplyError(sets, err)
}

func (s *session) wrapApplyError(sets []*db.Set, err error) error {
	if len(sets) == 1 {
		return s.WrapError("apply changes to "+sets[0].Name.String(), err)
	}

	return s.WrapError("apply changes", err)
}

// makeBatch returns the statements for each result of the batch, in their order. isAttempt sets a savepoint, which
// the caller releases. wholeRows says how the updates and inserts of a set are written.
func (s *session) makeBatch(sets []*db.Set, plans []*plan, isAttempt bool, wholeRows func(*db.Set, *plan) []writeStep) (*pgconn.Batch, [][]statement, error) {
	var steps [][]statement
	if !s.isInTransaction() {
		steps = make([][]statement, len(beginStatements))
	}

	batch := s.newBatch()
	s.builder.arrays.Reset()
	send := func(statements ...statement) {
		batch.ExecParams(combine(statements), s.builder.arrays.Params(), nil, postgres.BinaryFormat, nil)
		steps = append(steps, statements)
		s.builder.arrays.Reset()
	}

	command := func(sql string) {
		batch.ExecParams(sql, nil, nil, nil, nil)
		steps = append(steps, nil)
	}

	if isAttempt {
		command("SAVEPOINT attempt")
	}

	// The server checks foreign keys at the end of a statement. So one statement changes all tables that have
	// some, and their order doesn't matter.
	var linked []statement
	for i, set := range sets {
		if set.Truncate {
			linked = append(linked, statement{sql: "DELETE FROM " + plans[i].only})
		}
	}

	for _, isLinked := range []bool{true, false} {
		if len(linked) > 0 {
			send(linked...)
		}

		linked = nil
		for i, set := range sets {
			if plans[i].hasForeignKeys != isLinked {
				continue
			}

			err := s.builder.makeStatements(set, plans[i], wholeRows(set, plans[i]), func(made statement) {
				switch {
				case isLinked:
					linked = append(linked, made)
				case made.scansRange:
					// With old statistics, the planner might expect one row in the range, and read all arrays for each.
					command("SET LOCAL enable_nestloop = off")
					send(made)
					command("SET LOCAL enable_nestloop TO DEFAULT")
				default:
					send(made)
				}
			})
			if err != nil {
				return nil, nil, err
			}
		}

		if s.builder.arrays.Len() > maxParameters {
			return nil, nil, fmt.Errorf("%w: too many tables with foreign keys for one statement: the limit is %d parameters", db.ErrOrder, maxParameters)
		}
	}

	return batch, steps, nil
}

// combine makes one statement of several. They run in their order, and it returns the rows that each has found.
func combine(statements []statement) string {
	if len(statements) == 1 {
		return statements[0].sql
	}

	parts, counts := make([]string, len(statements)), make([]string, len(statements))
	for i, part := range statements {
		parts[i], counts[i] = fmt.Sprintf("s%d AS (%s RETURNING 1)", i, part.sql), fmt.Sprintf("(SELECT count(*) FROM s%d)", i)
	}

	return "WITH " + strings.Join(parts, ", ") + " SELECT unnest(ARRAY[" + strings.Join(counts, ", ") + "])"
}

func countMissing(results *pgconn.MultiResultReader, steps [][]statement) error {
	for step := 0; results.NextResult() && step < len(steps); step++ {
		result := results.ResultReader().Read()
		for i, done := range steps[step] {
			if result.Err != nil || done.missing == nil {
				continue
			}

			found := int(result.CommandTag.RowsAffected())
			if len(steps[step]) > 1 {
				found, _ = strconv.Atoi(string(result.Rows[i][0]))
			}

			*done.missing += done.expected - found
		}
	}

	return results.Close()
}

// writeStep becomes a statement, unless it has no rows.
type writeStep struct {
	rows    int
	missing *int
	make    func(*db.Set, *plan) (string, error)
	// inRange continues the statement's condition.
	inRange string
}

// upsertSteps write updates and inserts, whichever of their rows the table has.
func (s *session) upsertSteps(set *db.Set, p *plan) []writeStep {
	updates, overwrites := p.plainUpdates(set), 0
	upserts := len(set.Updates) - len(updates) + len(set.Inserts)
	if p.lacksUpsert && len(p.updatable()) > 0 {
		overwrites = upserts
	}

	return []writeStep{
		{len(updates), &s.missedUpdates, s.builder.makeUpdate, p.denseRange(updates)},
		{overwrites, nil, s.builder.makeOverwrite, ""},
		{upserts, nil, s.builder.makeUpsert, ""},
	}
}

// makeStatements calls a function for each statement of a set, when its parameters have been added.
func (b *statementBuilder) makeStatements(set *db.Set, p *plan, wholeRows []writeStep, add func(statement)) error {
	var missingDeletes *int
	if len(p.from.Key) == 0 {
		missingDeletes = &set.Missing
	}

	for _, step := range append([]writeStep{
		{len(set.Deletes), missingDeletes, b.makeDelete, ""},
		{len(set.Moves), &set.Missing, b.makeMove, ""},
		{len(set.Patches), &set.Missing, b.makePatch, ""},
	}, wholeRows...) {
		if step.rows == 0 {
			continue
		}

		sql, err := step.make(set, p)
		if err != nil {
			return err
		}

		add(statement{sql: sql + step.inRange, scansRange: step.inRange != "", expected: step.rows, missing: step.missing})
	}

	return nil
}

// addValues adds some columns of rows as parameters, and returns the table u that has them.
func (b *statementBuilder) addValues(p *plan, columns []int, rows []db.Row) (string, error) {
	for _, column := range columns {
		if err := b.addArray(&p.fields[column], rows); err != nil {
			return "", err
		}
	}

	return b.arrays.Unnest(columns), nil
}

func (p *plan) name(column int) string { return p.fields[column].quoted }
func (p *plan) value(column int) string {
	return "u." + postgres.ValueName(column) + "::" + p.fields[column].cast
}

func (p *plan) hasKey(column int) string { return "t." + p.name(column) + " = " + p.value(column) }

// rowText compares rows of all types, also those without an equality such as json.
func (p *plan) rowText(value func(column int) string) string {
	return "ROW(" + postgres.JoinColumns(postgres.AllColumns(p.from), ", ", value) + `)::text COLLATE "C"`
}

func (b *statementBuilder) makeDelete(set *db.Set, p *plan) (string, error) {
	if key := p.from.Key; len(key) > 0 {
		values, err := b.addValues(p, key, set.Deletes)
		return "DELETE FROM " + p.only + " t USING " + values + " WHERE " + postgres.JoinColumns(key, " AND ", p.hasKey), err
	}

	// One pass over the table finds as many equal rows as each row was deleted.
	values, err := b.addValues(p, postgres.AllColumns(p.from), set.Deletes)
	deleted := p.rowText(func(i int) string { return p.value(i) + "::" + p.fields[i].to.Native })
	stored := p.rowText(func(i int) string { return "t." + p.name(i) })
	return "DELETE FROM " + p.only + " WHERE (tableoid, ctid) IN (SELECT tableoid, ctid FROM (" +
		"SELECT t.tableoid, t.ctid, d.n, row_number() OVER (PARTITION BY d.r) AS i FROM " + p.only + " t" +
		" JOIN (SELECT " + deleted + " AS r, count(*) AS n FROM " + values + " GROUP BY 1) d ON d.r = " + stored + ") found WHERE i <= n)", err
}

// plainUpdates returns the rows for a plain UPDATE. An upsert would lock each row first, which the server logs, too.
func (p *plan) plainUpdates(set *db.Set) []db.Row {
	if p.mayRefuse || len(p.updatable()) == 0 {
		return nil
	}

	return set.Updates
}

// minRangeRows is how many rows make up for the two more statements of a range.
const minRangeRows = 500

// denseRange returns a condition for the keys of many rows, if they are numbers that fill at least half of a range.
// Otherwise it returns "". Backlogs often come from statements that have updated such a range.
func (p *plan) denseRange(rows []db.Row) string {
	if len(rows) < minRangeRows || len(p.from.Key) != 1 {
		return ""
	}

	key := &p.fields[p.from.Key[0]]
	if key.to.Type != message.TypeInt || p.from.Columns[key.column].Type != message.TypeInt {
		return ""
	}

	low, high := int64(math.MaxInt64), int64(math.MinInt64)
	for _, row := range rows {
		number, ok := pgbinary.ParseInt(row[key.column], math.MaxInt64)
		if low, high = min(low, number), max(high, number); !ok || uint64(high-low) > 2*uint64(len(rows)) {
			return ""
		}
	}

	return fmt.Sprintf(" AND t.%s BETWEEN %d AND %d", key.quoted, low, high)
}

func (b *statementBuilder) makeUpdate(set *db.Set, p *plan) (string, error) {
	values, err := b.addValues(p, postgres.AllColumns(p.from), set.Updates)
	return "UPDATE " + p.only + " t SET " + postgres.JoinColumns(p.updatable(), ", ", func(i int) string { return p.name(i) + " = " + p.value(i) }) +
		" FROM " + values + " WHERE " + postgres.JoinColumns(p.from.Key, " AND ", p.hasKey), err
}

// upsertUpdates repeats the plain updates of some sets, since the target lacks some of their rows.
func (s *session) upsertUpdates(ctx context.Context, sets []*db.Set, plans []*plan) error {
	var again []*db.Set
	for i, set := range sets {
		if rows := plans[i].plainUpdates(set); len(rows) > 0 {
			again = append(again, &db.Set{Placement: set.Placement, Inserts: rows})
		}
	}

	s.optimism.failedAt = time.Now() // most of these rows exist
	return s.Apply(ctx, again)
}

func (b *statementBuilder) makeUpsert(set *db.Set, p *plan) (string, error) {
	rows, err := b.addUpserts(set, p)
	return p.insertSQL(rows), err
}

func (b *statementBuilder) makeOverwrite(set *db.Set, p *plan) (string, error) {
	rows, err := b.addUpserts(set, p)
	return p.overwriteSQL(rows), err
}

// addUpserts adds the rows that may be missing as parameters, and returns a query for them.
func (b *statementBuilder) addUpserts(set *db.Set, p *plan) (string, error) {
	return b.addRows(p, append(set.Updates[len(p.plainUpdates(set)):], set.Inserts...))
}

func (b *statementBuilder) addRows(p *plan, rows []db.Row) (query string, err error) {
	columns := postgres.AllColumns(p.from)
	values, err := b.addValues(p, columns, rows)
	return "SELECT " + postgres.JoinColumns(columns, ", ", p.value) + " FROM " + values, err
}

// named makes the table s of a query that has all columns.
func (p *plan) named(query string) string {
	return "(" + query + ") s(" + postgres.JoinColumns(postgres.AllColumns(p.from), ", ", p.name) + ")"
}

// areEqual compares some columns of the tables s and t.
func (p *plan) areEqual(columns []int) string {
	return postgres.JoinColumns(columns, " AND ", func(i int) string { return "s." + p.name(i) + " = t." + p.name(i) })
}

// overwriteSQL updates the rows that insertSQL skips if the table lacks upserts.
func (p *plan) overwriteSQL(query string) string {
	return "UPDATE " + p.only + " t SET " + postgres.JoinColumns(p.updatable(), ", ", func(i int) string { return p.name(i) + " = s." + p.name(i) }) +
		" FROM " + p.named(query) + " WHERE " + p.areEqual(p.from.Key)
}

func (p *plan) insertInto() string {
	return "INSERT INTO " + p.quoted + " AS t (" + postgres.JoinColumns(postgres.AllColumns(p.from), ", ", p.name) + ") OVERRIDING SYSTEM VALUE "
}

// insertSQL inserts the rows of a query, or updates those whose key is there.
func (p *plan) insertSQL(query string) string {
	sql := p.insertInto()
	switch {
	case len(p.from.Key) == 0:
		return sql + query
	case p.lacksUpsert:
		return sql + "SELECT * FROM " + p.named(query) + " WHERE NOT EXISTS (SELECT FROM " + p.only + " t WHERE " + p.areEqual(p.from.Key) + ")"
	}

	sql += query + " ON CONFLICT (" + postgres.JoinColumns(p.from.Key, ", ", p.name) + ") DO "
	if updated := p.updatable(); len(updated) > 0 {
		return sql + "UPDATE SET " + postgres.JoinColumns(updated, ", ", func(i int) string { return p.name(i) + " = excluded." + p.name(i) })
	}

	return sql + "NOTHING"
}

func (p *plan) updatable() []int {
	return slices.DeleteFunc(postgres.AllColumns(p.from), func(i int) bool { return p.fields[i].isFixed || slices.Contains(p.from.Key, i) })
}

func (b *statementBuilder) makePatch(set *db.Set, p *plan) (string, error) {
	columns := postgres.AllColumns(p.from)
	if _, err := b.addValues(p, columns, set.Patches); err != nil {
		return "", err
	}

	// One more array has a text for each row, with a 1 for each column that keeps its value.
	b.arrays.Begin(len(set.Patches))
	mask := make([]byte, len(columns))
	for _, row := range set.Patches {
		for i, value := range row {
			if mask[i] = '0'; db.IsUnchanged(value) {
				mask[i] = '1'
			}
		}

		b.arrays.Add(mask)
	}

	assignments := postgres.JoinColumns(p.updatable(), ", ", func(i int) string {
		return fmt.Sprintf("%s = CASE WHEN substr(u.%s, %d, 1) = '1' THEN t.%s ELSE %s END", p.name(i), postgres.ValueName(len(columns)), i+1, p.name(i), p.value(i))
	})
	return "UPDATE " + p.only + " t SET " + assignments + " FROM " + b.arrays.Unnest(append(columns, len(columns))) +
		" WHERE " + postgres.JoinColumns(p.from.Key, " AND ", p.hasKey), nil
}

func (b *statementBuilder) makeMove(set *db.Set, p *plan) (string, error) {
	move := set.Moves[0]
	changed := slices.DeleteFunc(postgres.AllColumns(p.from), func(i int) bool {
		return db.IsUnchanged(move.New[i]) || p.fields[i].isFixed && !slices.Contains(p.from.Key, i)
	})
	values, err := b.addValues(p, changed, []db.Row{move.New})
	if err != nil {
		return "", err
	}

	old, err := b.addValues(p, p.from.Key, []db.Row{move.Old})
	return "UPDATE " + p.only + " t SET " + postgres.JoinColumns(changed, ", ", func(i int) string { return p.name(i) + " = " + p.value(i) }) + " FROM " + values +
		" WHERE (" + postgres.JoinColumns(p.from.Key, ", ", func(i int) string { return "t." + p.name(i) }) + ") IN (SELECT " + postgres.JoinColumns(p.from.Key, ", ", p.value) + " FROM " + old + ")", err
}

func (s *session) Replace(ctx context.Context, tables []db.Staged) error {
	var linked []statement
	for _, table := range tables {
		p, err := s.planFor(ctx, table.Name, table.From)
		if err != nil {
			return err
		}

		if err := s.allowStagedIdentities(ctx, p, s.quoted(table.Staging)); err != nil {
			return s.WrapError("change an identity column of "+table.Name.String(), err)
		}

		rows := "SELECT " + postgres.JoinColumns(postgres.AllColumns(p.from), ", ", p.name) + " FROM " + s.quoted(table.Staging)
		merge := p.mergeStatements(rows, s.quoted(table.Staging))
		if p.hasForeignKeys {
			for _, sql := range merge {
				linked = append(linked, statement{sql: sql})
			}

			continue
		}

		// Rows that stay keep the columns that only the target has. But they may have swapped unique values.
		if err = s.attempt(ctx, merge...); postgres.Code(err) == postgres.CodeUnique {
			err = s.refill(ctx, table, "DELETE FROM "+p.only, p.insertSQL(rows))
		}

		if err != nil {
			return s.WrapError("replace the rows of "+table.Name.String(), err)
		}
	}

	if len(linked) == 0 {
		return nil
	}

	return s.WrapError("replace the rows of tables with foreign keys", s.exec(ctx, combine(linked)))
}

// mergeStatements deletes only the rows that the staging table lacks, so that no foreign key cascades for others.
func (p *plan) mergeStatements(rows, staging string) []string {
	remove, insert := "DELETE FROM "+p.only+" t", p.insertSQL(rows)
	if len(p.from.Key) == 0 {
		return []string{remove, insert}
	}

	remove += " WHERE NOT EXISTS (SELECT FROM " + staging + " s WHERE " + p.areEqual(p.from.Key) + ")"
	switch {
	case len(p.updatable()) == 0:
	case p.lacksUpsert:
		return []string{remove, p.overwriteSQL(rows), insert}
	default:
		insert += " WHERE " + p.rowText(func(i int) string { return "t." + p.name(i) }) + " <> " + p.rowText(func(i int) string { return "excluded." + p.name(i) })
	}

	return []string{remove, insert}
}
