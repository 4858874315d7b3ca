package changes

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// ApplySettings are the settings of an output that applies changes. Its configuration embeds them.
type ApplySettings struct {
	Operation     string `yaml:"operation" doc:"For changes that come through a broker or a file: the metadata that has the operation, such as postgres.operation. Fields that an update lacks keep their value. Changes straight from a database input don't need it."`
	OnDelete      string `yaml:"on_delete" default:"delete" enum:"delete|mark|ignore" doc:"What a delete of the input does to the row with its key. delete: delete it. mark: keep it and set deleted_column. ignore: nothing."`
	DeletedColumn string `yaml:"deleted_column" doc:"With on_delete: mark. The column that is true for deleted rows, and false for all others."`
	OnTruncate    string `yaml:"on_truncate" default:"delete" enum:"delete|ignore" doc:"What a truncate of the input does. delete: delete all rows, or mark them with on_delete: mark. ignore: nothing."`
}

// Marks reports whether deleted rows stay, with DeletedColumn set.
func (s ApplySettings) Marks() bool { return s.OnDelete == "mark" }

// IgnoresDeletes reports whether deleted rows stay as they are.
func (s ApplySettings) IgnoresDeletes() bool { return s.OnDelete == "ignore" }

// CheckApply returns a *route.ConfigError for settings that contradict each other or have no effect.
// key has the output's key columns, and keySetting names the setting that has them.
func (s ApplySettings) CheckApply(keySetting string, key []string) error {
	for _, setting := range []struct {
		name    string
		isGiven bool
	}{
		{"operation", s.Operation != ""},
		{"on_delete", s.Marks() || s.OnDelete == "ignore"},
		{"deleted_column", s.DeletedColumn != ""},
		{"on_truncate", s.OnTruncate == "ignore"},
	} {
		if setting.isGiven && len(key) == 0 {
			return &route.ConfigError{Field: setting.name, Msg: "needs " + keySetting + ", since without it each change is one new row", Hint: "set " + keySetting + ", or remove " + setting.name}
		}
	}

	switch {
	case s.Marks() && s.DeletedColumn == "":
		return &route.ConfigError{Field: "deleted_column", Msg: "is required with on_delete: mark", Hint: "name the column that marks deleted rows, such as deleted"}
	case !s.Marks() && s.DeletedColumn != "":
		return &route.ConfigError{Field: "deleted_column", Msg: "needs on_delete: mark", Hint: "add on_delete: mark, or remove deleted_column"}
	case s.Marks() && slices.Contains(key, s.DeletedColumn):
		return &route.ConfigError{Field: "deleted_column", Msg: fmt.Sprintf("%q is part of %s", s.DeletedColumn, keySetting), Hint: "use a column of its own"}
	}

	return nil
}

// Action is what an output does with a message.
type Action uint8

const (
	// ActionWrite inserts or updates the row with the payload's key. With on_delete: mark, it also clears the mark.
	ActionWrite Action = iota
	// ActionDelete deletes the row with the payload's key, if there is one.
	ActionDelete
	// ActionMark sets deleted_column in the row with the payload's key, if there is one.
	ActionMark
	// ActionDeleteAll deletes all rows.
	ActionDeleteAll
	// ActionMarkAll sets deleted_column in all rows.
	ActionMarkAll
	// ActionSkip does nothing.
	ActionSkip
)

// Edit says how to apply one message. It is valid until the next Read, or until the batch changes.
type Edit struct {
	Action Action
	// Op is the operation of the input, also for a change that came through a broker.
	Op message.Op
	// KeepsMissing means that columns for which the payload has no field keep their value.
	KeepsMissing bool
	// OnlyUpdates means that a write inserts no row if there is none. Only Reader.Within makes it possible.
	OnlyUpdates bool
	// Unchanged names the columns that the input left out because they kept their value. Fields with these
	// names are placeholders. If the output stores one of them and lacks the row, the record fails with ErrNoRow.
	Unchanged []string
	// MayLackFields means that fields may have been left out like this, but a broker has lost their names.
	MayLackFields bool
	// Omitted is Unchanged, or else the names that such columns had before a broker. Steps may have
	// renamed or dropped those since.
	Omitted []string
	// Cleared is message.Row.Cleared.
	Cleared []byte

	// OldKey is nil unless the update has changed the output's key. Then it has an entry for each key column.
	OldKey []OldValue
	// NeedsOldRow means that OldKey assumes that computed key columns didn't change. If the output lacks
	// the row, the record fails with ErrNoRow.
	NeedsOldRow bool
	// MaySwap means that another row may still have the new key, and give it up later in the same
	// transaction of the source. See Reader.Transaction.
	MaySwap bool
}

// OldValue is the value that a key column had before an update.
type OldValue struct {
	// JSON is spelled as in the payload. It is nil if the column still has the value in the payload.
	JSON []byte
	// Column describes JSON. It is nil if the change came through a broker.
	Column *message.Column
}

// WithOldKey returns a batch with a copy of message i, in whose payload the key has its old values.
func WithOldKey(batch *message.Batch, i int, key []string, oldKey []OldValue) *message.Batch {
	var payload []byte
	for members, _ := jsontext.NewMembers(batch.Payload(i)); members.Next(); {
		value := members.Value
		if k := slices.Index(key, string(jsontext.AppendUnescaped(nil, members.Name))); k >= 0 && oldKey[k].JSON != nil {
			value = oldKey[k].JSON
		}

		payload = fmt.Appendf(payload, `,"%s":%s`, members.Name, value)
	}

	old := message.NewBatch()
	old.AppendFrom(batch, i)
	old.SetPayload(0, jsontext.CloseObject(payload, 0))
	return old
}

// ErrNoRow is the error of an update that can only be applied to an existing row.
var ErrNoRow = errors.New("the update has only a part of the row, and the output has no row with its key " +
	"(copy the existing rows first with consume: capture_all; in PostgreSQL, REPLICA IDENTITY FULL on the source table sends whole rows)")

// KeylessDeleteError returns the error of a delete whose payload has no value for a key column.
func KeylessDeleteError(column string) error {
	return cause.Blame(cause.Setup, fmt.Errorf("the delete has no value for the key %q, so its row can't be found (%s)", column, remedy.DeleteLacksKey()))
}

// Reader tells an output with a key how to apply messages. Only one goroutine at a time uses it.
type Reader struct {
	*readerState
	edit   Edit
	oldKey []OldValue
	// table is the table of the last row. keyColumns has the index of each key column in it, or -1.
	table      *message.Table
	keyColumns []int
	lastSource []byte // the table of the last message that came through a broker
	source     []byte // scratch

	// mayBeOwnTable means that table may be the one that the output writes. isOwnRow means that each of its rows is
	// certainly written to itself.
	mayBeOwnTable, isOwnRow bool
	unbound                 string // the fields that BindGuard has left out
}

// readerState is what the readers of one writer share.
type readerState struct {
	settings ApplySettings
	key      []string
	log      *slog.Logger
	metadata metadataNames

	// Reader.Within sets these.
	limits      *deleteguard.Output
	mode        route.FilterMode
	readsBroker bool

	warnedOperation, warnedKey, warnedShortKey, warnedGuard, warnedMove, hasRemovals atomic.Bool

	mu      sync.Mutex
	sources []string // the first two tables that rows came from
}

// NewReader returns the reader of an output with these key columns.
func NewReader(settings ApplySettings, key []string, log *slog.Logger) *Reader {
	return &Reader{readerState: &readerState{settings: settings, key: key, log: log, metadata: newMetadataNames(settings.Operation)}}
}

// Clone returns a reader for another goroutine. Both share what they have seen and logged.
func (r *Reader) Clone() *Reader { return &Reader{readerState: r.readerState} }

// Read returns how to apply message i. An error means that the record is bad. Call it for each
// message, since a truncate depends on where earlier rows came from.
func (r *Reader) Read(batch *message.Batch, i int) (*Edit, error) {
	row := batch.Row(i)
	r.edit = Edit{Op: row.Op, Unchanged: r.edit.Unchanged[:0]}
	if row.Table != nil && row.Table != r.table {
		r.useTable(row.Table)
	}

	var err error
	switch {
	case row.Op == message.OpRead:
		err = r.readMetadata(batch, i)
	case row.Op == message.OpUpdate && row.Table != nil:
		err = r.readUpdate(row)
	case row.Op == message.OpTruncate && row.Table != nil && !r.isOwnRow:
		err = r.checkTruncate(row.Table.QualifiedName(), row.Table.IsPartition)
	}

	if err != nil {
		return nil, err
	}

	if r.edit.Op == message.OpDelete && route.IsRemoval(batch, i) {
		r.hasRemovals.Store(true)
	}

	r.edit.Action = r.settings.actionOf(r.edit.Op)
	r.protectSource(batch, i)

	return &r.edit, nil
}

func (s *ApplySettings) actionOf(op message.Op) Action {
	switch {
	case op != message.OpDelete && op != message.OpTruncate:
		return ActionWrite
	case op == message.OpDelete && s.OnDelete == "ignore", op == message.OpTruncate && s.OnTruncate == "ignore":
		return ActionSkip
	case op == message.OpDelete && s.Marks():
		return ActionMark
	case op == message.OpDelete:
		return ActionDelete
	case s.Marks():
		return ActionMarkAll
	}

	return ActionDeleteAll
}

// useTable finds the output's key in the table of the next rows.
func (r *Reader) useTable(table *message.Table) {
	r.table, r.keyColumns = table, r.keyColumns[:0]
	for _, name := range r.key {
		at := table.Index(name)
		if at < 0 {
			at = slices.IndexFunc(table.Columns, func(column message.Column) bool { return SameName(column.Name, name) })
		}

		r.keyColumns = append(r.keyColumns, at)
	}

	r.warnOfShortKey(table)
	r.findOwnTable(table)
	if table.Name != "" {
		r.noteSource(table.Schema, table.Name)
	}
}

// warnOfShortKey warns once if the output's key is only a part of the source's. That may be meant, for
// example to keep the latest order of each customer.
func (r *Reader) warnOfShortKey(table *message.Table) {
	hasOtherColumn := slices.ContainsFunc(r.keyColumns, func(c int) bool { return !slices.Contains(table.Key, c) })
	missing := slices.IndexFunc(table.Key, func(c int) bool { return !slices.Contains(r.keyColumns, c) })
	if len(r.key) == 0 || hasOtherColumn || missing < 0 || r.warnedShortKey.Swap(true) {
		return
	}

	r.log.Warn(fmt.Sprintf("the output's key lacks %q of the key of %s, so rows that differ in that column may replace each other (add it to the key, unless you want that)",
		table.Columns[table.Key[missing]].Name, table.QualifiedName()), logging.Surprise)
}

// noteSource remembers that the output gets rows of a table.
func (s *readerState) noteSource(schema, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sources) == 2 {
		return
	}

	if schema != "" {
		name = schema + "." + name
	}

	if !slices.Contains(s.sources, name) {
		s.sources = append(s.sources, strings.Clone(name))
	}
}

// checkTruncate refuses a truncate that would also delete rows which the source still has.
func (s *readerState) checkTruncate(table string, isPartition bool) error {
	if s.settings.OnTruncate == "ignore" {
		return nil
	}

	if isPartition {
		return cause.Blame(cause.Setup, fmt.Errorf("%s was truncated, but it is one partition of a table, and the output can't tell which rows came from it (%s)", table, remedy.SourceTruncated(false)))
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.sources {
		if other != table {
			return cause.Blame(cause.Setup, fmt.Errorf("%s was truncated, but the output also has rows of %s (give each table its own output, or %s)", table, other, remedy.SourceTruncated(false)))
		}
	}

	return nil
}

// readUpdate reads what an input has noted about an update.
func (r *Reader) readUpdate(row message.Row) error {
	table := row.Table
	r.edit.KeepsMissing = table.Rest == nil // a document is always whole
	if !table.FullBefore {
		r.warnOfHiddenKey(table)
	}

	if !row.HasNotes() {
		return nil
	}

	if column, ok := row.ComputedWithout(); ok {
		return fmt.Errorf("a field was computed from column %q, which the update left out because it is large and unchanged (set REPLICA IDENTITY FULL on %s)",
			column, table.QualifiedName())
	}

	for c := range table.Columns {
		if row.IsUnchanged(c) {
			r.edit.Unchanged = append(r.edit.Unchanged, table.Columns[c].Name)
		}
	}

	r.edit.Omitted, r.edit.Cleared = r.edit.Unchanged, row.Cleared()

	computed := slices.Index(r.keyColumns, -1)
	if computed >= 0 && row.KeyChanged() {
		if !r.hasSourceKey(table) {
			return lostKeyError(r.key[computed])
		}

		r.edit.NeedsOldRow = true
	}

	for k, c := range r.keyColumns {
		if c < 0 {
			continue
		}

		if before, ok := row.Before(c); ok {
			r.setOldValue(k, OldValue{JSON: before, Column: &table.Columns[c]})
		}
	}

	r.edit.MaySwap = r.edit.OldKey != nil && r.allowsSwaps(table)
	return nil
}

// allowsSwaps reports whether two rows of the source may have the same key of the output for a moment.
func (r *Reader) allowsSwaps(table *message.Table) bool {
	if !table.FullBefore {
		return false // the key is a replica identity, which is checked at once
	}

	isImmediate := table.System == message.SystemMySQL || table.Source().HasImmediateKey // MySQL defers no check
	followsSource := r.hasSourceKey(table) || r.hasDerivedKey(table.Source())
	return !isImmediate || !followsSource
}

// hasDerivedKey reports whether the output's key is made from all key columns of the source, and from no other column.
func (r *Reader) hasDerivedKey(source *message.Table) bool {
	if r.limits == nil || len(source.Key) == 0 {
		return false
	}

	for c := range source.Columns {
		isUsed := slices.ContainsFunc(r.limits.KeyFields, func(field string) bool { return SameName(field, source.Columns[c].Name) })
		if isUsed != slices.Contains(source.Key, c) {
			return false
		}
	}

	return true
}

// hasSourceKey reports whether the output's key includes the whole key of the source.
func (r *Reader) hasSourceKey(table *message.Table) bool {
	return len(table.Key) > 0 && !slices.ContainsFunc(table.Key, func(c int) bool { return !slices.Contains(r.keyColumns, c) })
}

func (r *Reader) setOldValue(k int, value OldValue) {
	if r.edit.OldKey == nil {
		r.oldKey = append(r.oldKey[:0], make([]OldValue, len(r.key))...)
		r.edit.OldKey = r.oldKey
	}

	r.edit.OldKey[k] = value
}

func lostKeyError(column string) error {
	return fmt.Errorf("the update changed the key of the source table, and the old value of the computed key %q is unknown, so its row can't be found "+
		"(use the source's key columns as the key; they may be renamed, but not changed)", column)
}

// warnOfHiddenKey warns once if updates can change a key column without reporting its old value.
func (r *Reader) warnOfHiddenKey(table *message.Table) {
	for k, c := range r.keyColumns {
		isHidden := c >= 0 && table.Key != nil && !slices.Contains(table.Key, c)
		if table.Rest != nil {
			isHidden = len(r.key) > 1 && r.key[k] != "_id" && (c < 0 || isHidden) // a document has only its _id
		} else if table.Source().Key == nil {
			isHidden = k > 0 // such as Debezium's events without their keys
		}

		if isHidden && !r.warnedKey.Swap(true) {
			r.log.Warn(hiddenKeyWarning, "table", table.QualifiedName(), "column", r.key[k], "hint", "use the key of the source table, or set REPLICA IDENTITY FULL on it in PostgreSQL")
		}
	}
}

const hiddenKeyWarning = "the input doesn't report old values of a key column: if an update changes it, the old row stays"

// WarnOfTruncates is for the start of an output that can't apply the truncates that it may get. operation is
// its setting for changes after a broker.
func WarnOfTruncates(log *slog.Logger, spec *route.Spec, operation, hint string) {
	source := spec.InputCapabilities()
	if hint != "" && source.DeleteKey == "" && !source.EndsItself && (source.Versioned || operation != "mongodb.operation" && slices.Contains(inputOperations, operation)) {
		log.Warn("the output may differ from a fresh copy: it can't apply a truncate of the source table", "hint", hint)
	}
}

// Transaction identifies the source's transaction of message i. It is nil if the metadata doesn't tell.
func (r *Reader) Transaction(batch *message.Batch, i int) []byte { return TransactionOf(batch, i) }

// TransactionOf is Reader.Transaction without a reader.
func TransactionOf(batch *message.Batch, i int) []byte {
	for j := range batch.MetaLen(i) {
		if name, value := batch.MetaAt(i, j); bytes.Equal(name, []byte("postgres.lsn")) || bytes.Equal(name, []byte("mysql.gtid")) {
			return value
		}
	}

	return nil
}
