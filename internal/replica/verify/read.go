package verify

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/message"
)

// lookupKeys is how many keys one call asks for. The table can't be altered meanwhile.
const lookupKeys = 1000

// lookupError is the failure of a lookup. Its text may quote a key.
type lookupError struct{ error }

func (e lookupError) Unwrap() error { return e.error }

// lockingSource is a source that locks tables to learn the View of a snapshot, which verify doesn't need.
type lockingSource interface {
	SnapshotWithoutView(ctx context.Context, tables []*db.Table) (db.Snapshot, error)
}

// withSnapshot calls a function with a snapshot, and its version of the table. The first call decides which version is compared.
func (c *comparison) withSnapshot(ctx context.Context, use func(db.Snapshot, *db.Table) error) error {
	if err := replica.RequireAllRows(c.From); err != nil {
		return err
	}

	open := c.sync.Source.Snapshot
	if source, ok := c.sync.Source.(lockingSource); ok {
		open = source.SnapshotWithoutView
	}

	snapshot, err := open(ctx, []*db.Table{c.From})
	if err != nil {
		return c.explainSourceError(ctx, err)
	}
	defer snapshot.Close()

	tables := snapshot.Tables()
	if len(tables) == 0 || c.hasVersion && !hasSameColumns(tables[0], c.From) {
		return errAltered
	}

	if err := c.bindRules(ctx, tables[0]); err != nil {
		return err
	}

	if !c.hasVersion {
		c.From, c.hasVersion = tables[0], true
		if err := c.matchColumns(ctx); err != nil {
			return err
		}
	}

	return use(snapshot, tables[0])
}

// checkSourceVersion returns errAltered if the table has other columns now. Its snapshot also waits for commits that
// the target may have, but that the source hides until a standby confirms them.
func (c *comparison) checkSourceVersion(ctx context.Context) error {
	return c.withSnapshot(ctx, func(db.Snapshot, *db.Table) error { return nil })
}

// checkTargetVersion returns errAltered if the sync has migrated the table since matchColumns.
func (c *comparison) checkTargetVersion(ctx context.Context) error {
	present, err := c.session.Describe(ctx, c.Name)
	if err == nil && (present == nil || !hasSameColumns(present, c.described)) {
		return errAltered
	}

	return err
}

func hasSameColumns(a, b *db.Table) bool {
	return slices.Equal(a.Key, b.Key) && slices.EqualFunc(a.Columns, b.Columns, func(a, b db.Column) bool { return a.Name == b.Name && a.Native == b.Native })
}

// explainSourceError returns errAltered if that is why the table can't be read.
func (c *comparison) explainSourceError(ctx context.Context, err error) error {
	tables, listErr := c.sync.Source.Tables(ctx)
	isSame := func(table *db.Table) bool { return table.Name == c.From.Name && hasSameColumns(table, c.From) }
	if listErr == nil && !slices.ContainsFunc(tables, isSame) {
		return errAltered
	}

	return err
}

// matchColumns finds the columns of the source in the target.
func (c *comparison) matchColumns(ctx context.Context) (err error) {
	if c.described, err = c.session.Describe(ctx, c.Name); err != nil {
		return err
	}

	if c.described == nil {
		return errNoTable
	}

	var missing []string
	system := c.described.System
	for _, column := range c.From.Columns {
		at := c.described.Find(column.Name)
		if at < 0 && (system == message.SystemMySQL || system == message.SystemSQLite) {
			at = slices.IndexFunc(c.described.Columns, func(other db.Column) bool { return strings.EqualFold(other.Name, column.Name) })
		}

		if c.positions = append(c.positions, at); at < 0 {
			missing = append(missing, column.Name)
		}
	}

	if len(missing) > 0 {
		return shapeProblem("the target has no column " + strings.Join(missing, ", "))
	}

	for i, at := range c.positions {
		if err := db.CheckUnit(c.From, i, c.described.Columns[at].Unit); err != nil {
			return problem(err.Error())
		}
	}

	c.source, c.target = newSides(c.From, project(c.described, c.positions, c.From.Key), c.Values)
	c.source.converter.Choices = c.sync.Choices
	return nil
}

// project returns a table of the target with the columns and the key of the source. Its rows can name keys that
// the source doesn't have, for which there is no row in the source's form.
func project(table *db.Table, positions, key []int) *db.Table {
	projected := *table
	projected.Columns, projected.Key, projected.Indexes = nil, key, nil
	for _, at := range positions {
		projected.Columns = append(projected.Columns, table.Columns[at])
	}

	if table.Spell != nil {
		projected.Spell = func(dst []byte, column int, value []byte) []byte { return table.Spell(dst, positions[column], value) }
	}

	return &projected
}

func neverFail(each func(db.Row)) func(db.Row) error {
	return func(row db.Row) error {
		each(row)
		return nil
	}
}

func (c *comparison) hasKey() bool { return len(c.From.Key) > 0 }

// canLookUp reports whether the source can find a row without reading the whole table.
func (c *comparison) canLookUp(s *suspect) bool {
	return c.hasKey() && !c.binding.Masks(c.From.Key...) && (s.source.key != nil || s.translatedKey != nil)
}

func (c *comparison) canLookUpAll(suspects []*suspect) bool {
	return !slices.ContainsFunc(suspects, func(s *suspect) bool { return !c.canLookUp(s) })
}

// readSource calls a function for the rows that the source has for some suspects.
func (c *comparison) readSource(ctx context.Context, suspects []*suspect, each func(*suspect, db.Row)) error {
	if !c.canLookUpAll(suspects) {
		return c.scanSourceExactly(ctx, neverFail(onlySuspects(c.source, suspects, each)))
	}

	for some := range slices.Chunk(suspects, lookupKeys) {
		err := c.lookUpSource(ctx, some, each)
		if err == nil {
			continue
		}

		// The source may refuse a key that it never had, such as an unknown label. The next attempt is a scan.
		isRefused := errors.Is(err, db.ErrValue) || fault.Classify(err) == fault.ClassPermanent
		if isRefused && slices.ContainsFunc(some, func(s *suspect) bool { return s.source.key == nil }) {
			for _, s := range some {
				s.translatedKey = nil
			}

			return db.ErrInterrupted
		}

		return c.explainSourceError(ctx, lookupError{err})
	}

	return nil
}

func (c *comparison) lookUpSource(ctx context.Context, suspects []*suspect, each func(*suspect, db.Row)) error {
	keys := make([]db.Row, len(suspects))
	var bytes int64
	for i, s := range suspects {
		key := s.source.key
		if key == nil {
			key = s.translatedKey
		}

		keys[i], bytes = c.source.unpackKey(key), bytes+s.source.bytes
	}

	if err := c.sync.Source.Lookup(ctx, c.From, keys, c.newEditor().Passing(neverFail(onlySuspects(c.source, suspects, each)))); err != nil {
		return err
	}

	return relay.ThrottleOf(ctx).Wait(ctx, bytes)
}

// readTarget calls a function for the rows that the target has for some suspects.
func (c *comparison) readTarget(ctx context.Context, suspects []*suspect, each func(*suspect, db.Row)) error {
	for len(suspects) > 0 && c.hasKey() && !c.scansTarget {
		// The target's own form of a key is the safer one, but only rows that it once had have that.
		isOwn := suspects[0].target.key != nil
		from := c.source
		if isOwn {
			from = c.target
		}

		var some, rest []*suspect
		for _, s := range suspects {
			if s.target.key != nil == isOwn {
				some = append(some, s)
			} else {
				rest = append(rest, s)
			}
		}

		for chunk := range slices.Chunk(some, lookupKeys) {
			if err := c.lookUpTarget(ctx, from, chunk, each); err != nil {
				return err
			}
		}

		suspects = rest
	}

	if len(suspects) == 0 {
		return nil
	}

	return c.scanTarget(ctx, onlySuspects(c.target, suspects, each))
}

// lookUpTarget reads the whole table if a key of the source doesn't fit the target's column.
func (c *comparison) lookUpTarget(ctx context.Context, from *side, suspects []*suspect, each func(*suspect, db.Row)) error {
	keys := make([]db.Row, len(suspects))
	for i, s := range suspects {
		keys[i] = from.unpackKey(s.on(from).key)
	}

	visit := onlySuspects(c.target, suspects, each)
	switch err := c.session.Scan(ctx, c.described, from.table, keys, c.inSourceOrder(visit)); {
	case err == nil:
		return nil
	case !errors.Is(err, db.ErrValue) && fault.Classify(err) != fault.ClassData:
		return lookupError{err}
	}

	if err := c.session.Rollback(ctx); err != nil {
		return err
	}

	c.scansTarget = true
	return c.scanTarget(ctx, visit)
}

// onlySuspects also filters the result of a lookup, since a server may take 'a' and 'A' for the same key.
func onlySuspects(from *side, suspects []*suspect, each func(*suspect, db.Row)) func(db.Row) {
	byID := make(map[keyID]*suspect, len(suspects))
	for _, s := range suspects {
		byID[s.id] = s
	}

	return func(row db.Row) {
		if s := byID[from.identify(row)]; s != nil {
			each(s, row)
		}
	}
}
