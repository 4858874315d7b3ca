package mysqlsource

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/message"
)

// alteration sums up the ALTER TABLE statements of a table whose result isn't known yet.
//
// The catalog only shows the table as it is now, perhaps after statements that the stream hasn't reached. So the
// result is reported with the table's next row, or when the stream has passed the moment at which it read the catalog.
// Until then, each position carries the alteration, so that a restart doesn't lose it.
type alteration struct {
	Table db.Name `json:"table"`
	// Columns has what is known about the present columns. All keys and lists have lower-case names.
	Columns map[string]columnHistory `json:"columns,omitempty"`
	// Freed has the names that columns have lost.
	Freed          []string         `json:"freed,omitempty"`
	DroppedIndexes []string         `json:"dropped_indexes,omitempty"`
	IsConverted    bool             `json:"converted,omitempty"`
	Partitions     partitionHistory `json:"partitions,omitzero"`

	// present is the table as it was at some moment after the last statement, and not after horizon.
	present *capture.Table
	horizon binlog.History
}

type columnHistory struct {
	FormerName string         `json:"former,omitempty"`
	IsAdded    bool           `json:"added,omitempty"`
	Default    binlog.Default `json:"default,omitzero"`
	IsModified bool           `json:"modified,omitempty"`
}

// formerName returns the name that a column had in the last version. a may be nil.
func (a *alteration) formerName(name string) string {
	if a != nil && a.Columns[strings.ToLower(name)].FormerName != "" {
		return a.Columns[strings.ToLower(name)].FormerName
	}

	return name
}

// add takes in a statement. It returns why the versions before and after all statements no longer tell what has
// happened to the rows, or "". last is the version before them, if it is known.
func (a *alteration) add(statement *binlog.Alteration, last *version) (rewrite string) {
	if a.Columns == nil {
		a.Columns = map[string]columnHistory{}
	}

	for _, name := range statement.DroppedIndexes {
		a.DroppedIndexes = append(a.DroppedIndexes, strings.ToLower(name))
	}

	if !a.Partitions.add(&statement.Partitioning) {
		return "a partition was emptied right after it got other bounds"
	}

	if reused := a.addNames(statement, last); reused != "" {
		return "another column has got the name " + reused
	}

	return a.addTypes(statement)
}

// addTypes follows the columns that get a new definition.
func (a *alteration) addTypes(statement *binlog.Alteration) (rewrite string) {
	// A narrow type in between may have cut the values.
	const twice = "a column was altered twice in a row"
	for _, modified := range statement.Modified {
		// Rows don't show that DOUBLE(5,1) rounds, and the catalog shows all emoji alike.
		name, native := modified.Name, modified.Type.Native
		if dial.DescribeColumn(name, native).Type == message.TypeFloat && strings.Contains(native, "(") || capture.MaskEmoji(native) != native {
			return "column " + name + " got the type " + native
		}

		column := a.Columns[strings.ToLower(name)]
		if column.IsModified || a.IsConverted {
			return twice
		}

		column.IsModified, column.Default = true, binlog.Default{}
		a.Columns[strings.ToLower(name)] = column
	}

	if statement.ModifiesAll {
		for _, column := range a.Columns {
			if column.IsModified || column.Default.Kind == binlog.DefaultText && !isASCII(column.Default.Text) {
				return twice
			}
		}

		if a.IsConverted {
			return twice
		}

		a.IsConverted = true
	}

	return ""
}

// addNames follows the columns that come, go or are renamed. It returns a name that passes to another column, or "".
func (a *alteration) addNames(statement *binlog.Alteration, last *version) (reused string) {
	for _, name := range statement.Dropped {
		a.Freed = append(a.Freed, strings.ToLower(name))
		delete(a.Columns, strings.ToLower(name))
	}

	var taken []string
	for _, rename := range statement.Renamed {
		from, to := strings.ToLower(rename.From), strings.ToLower(rename.To)
		column := a.Columns[from]
		if column.FormerName == "" {
			column.FormerName = last.spell(rename.From)
		}

		if delete(a.Columns, from); from != to {
			a.Freed, taken = append(a.Freed, from), append(taken, to)
		}

		a.Columns[to] = column
	}

	for _, added := range statement.Added {
		name := strings.ToLower(added.Name)
		if slices.ContainsFunc(statement.NewDefaults, func(other string) bool { return strings.EqualFold(other, name) }) {
			added.Default = binlog.Default{}
		}

		if _, exists := a.Columns[name]; !exists { // otherwise the statement has IF NOT EXISTS
			a.Columns[name], taken = columnHistory{IsAdded: true, Default: added.Default}, append(taken, name)
		}
	}

	if i := slices.IndexFunc(taken, func(name string) bool { return slices.Contains(a.Freed, name) }); i >= 0 {
		return taken[i]
	}

	return ""
}

// spell returns the name of a column in the letter case of its table, if that is known. v may be nil.
func (v *version) spell(name string) string {
	for i := 0; v != nil && i < len(v.all); i++ {
		if strings.EqualFold(v.all[i].Name, name) {
			return v.all[i].Name
		}
	}

	return name
}

// annotate adds to a new Table what the statements have shown.
func (a *alteration) annotate(table *db.Table) {
	for i := range table.Columns {
		column := &table.Columns[i]
		known := a.Columns[strings.ToLower(column.Name)]
		if known.FormerName != column.Name {
			column.FormerName = known.FormerName
		}

		if fill, ok := fillOf(column, known.Default); ok && known.IsAdded {
			column.Fill, column.HasFill = fill, true
		}
	}

	// A stored version may have no Rule, by which an index with the same name would differ.
	table.Indexes = slices.DeleteFunc(table.Indexes, a.hasDropped)
}

func (s *stream) setPending(table *followed, pending *alteration) {
	if table.pending, s.note = pending, nil; pending == nil {
		delete(s.altered, table.name)
	} else {
		s.altered[table.name], table.stored = table, nil
	}
}

// observe reads the catalog for a pending alteration.
func (s *stream) observe(ctx context.Context, table *followed, pending *alteration) (err error) {
	// MySQL logs a statement, then shows its result, and then counts its GTID. SHOW CREATE TABLE waits until a statement
	// that has got that far is complete.
	if _, err := s.ShowCreate(ctx, table.name); err != nil {
		return err
	}

	if pending.present, err = s.ReadTable(ctx, table.name); err != nil {
		return err
	}

	if err := s.readPartitions(ctx, pending.present); err != nil {
		return err
	}

	if _, err := s.ShowCreate(ctx, table.name); err != nil {
		return err
	}

	if pending.horizon, err = s.Present(ctx); err != nil {
		return err
	}

	s.setPending(table, pending)
	return nil
}

// reportAlterations queues the new versions of the tables that no statement has altered since the catalog was read.
func (s *stream) reportAlterations() {
	for _, table := range s.altered {
		switch pending := table.pending; {
		case !s.history.Contains(pending.horizon):
		case len(pending.present.Columns) == 0:
			s.rewrite(table, "it was altered, and can no longer be read")
		default:
			s.adopt(table, s.presentVersion(pending.present))
			s.queue = append(s.queue, db.Event{Kind: db.EventAltered, Table: table.version.Table})
		}
	}
}

// mayHideConversion reports whether an unreported alteration may have changed values. The other tables must not get
// ahead of it, so the transactions until its report count as one.
func (s *stream) mayHideConversion() bool {
	for _, table := range s.altered {
		if table.pending.IsConverted {
			return true
		}

		for _, column := range table.pending.Columns {
			if column.IsModified {
				return true
			}
		}
	}

	return false
}

func (s *stream) hidesColumns() bool {
	for _, table := range s.altered {
		if len(table.pending.Columns) > 0 {
			return true
		}
	}

	return false
}

// appendNote appends the pending alterations to a position.
func (s *stream) appendNote(position []byte) []byte {
	if len(s.altered) == 0 {
		return position
	}

	if s.note == nil {
		var all []*alteration
		for _, table := range s.altered {
			all = append(all, table.pending)
		}

		slices.SortFunc(all, func(a, b *alteration) int { return a.Table.Compare(b.Table) })
		s.note, _ = json.Marshal(all) // it has only strings, numbers and booleans
	}

	return append(append(position, ' '), s.note...)
}

// Rewritten finds columns whose new definition may have changed their values. Outside of strict mode, ALTER TABLE
// cuts what doesn't fit and replaces NULL. After a restart, only the caller knows the previous definition.
func (*source) Rewritten(before, after *db.Table) string {
	for i := range after.Columns {
		is := &after.Columns[i]
		at := before.Find(is.Name)
		if at < 0 {
			at = before.Find(is.FormerName)
		}

		if at < 0 {
			continue
		}

		if loss := capture.FindLoss(&before.Columns[at], is); loss != "" {
			return loss
		}
	}

	return ""
}
