package clickhouse

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// ChangeTarget implements route.ChangeApplier. Only the server knows the key, and whether the table applies changes.
func (c *Config) ChangeTarget() *route.ChangeTarget {
	if c.LookupQuery != "" {
		return nil
	}

	return &route.ChangeTarget{Operation: c.Operation, NeedsWholeRows: true, TruncateHint: c.truncateHint()}
}

// skipsRemovals reports whether the table can't remove a row that has left a filter, or keeps all changes.
func (e *rowEncoder) skipsRemovals() bool {
	r := e.target.replacing
	if r == nil || r.version >= 0 && e.target.columns[r.version].field.IsKey {
		return true
	}

	hasNoMark := r.deleted < 0 && !e.writer.keepsOperation
	if hasNoMark {
		e.writer.warnOfRemoval(errNoDeleteMark)
	}

	return hasNoMark
}

func (w *writer) warnOfRemoval(problem error) {
	if !w.hasKeptRow.Swap(true) {
		w.claim.Log.Warn("a row that was deleted or no longer matches a condition may stay in the table", "table", w.config.Table, "error", problem)
	}
}

// newChangeReader returns what reads the changes for a ReplacingMergeTree.
func (w *writer) newChangeReader(table *target) *changes.Reader {
	key := lists.Map(table.replacing.key, func(at int) string {
		switch template := w.findTemplate(table.names[at]); {
		case template == nil:
			return table.names[at]
		case template.field != "":
			return template.field
		}

		return w.config.Columns[table.names[at]] // computed: no field has this name
	})

	return changes.NewReader(changes.ApplySettings{Operation: w.config.Operation, OnTruncate: w.config.OnTruncate}, key, w.claim.Log).Within(w.claim)
}

var errNoDeleteMark = errors.New("the change deletes a row or changes its key, but the table has no column that marks deleted rows " +
	"(use ENGINE = ReplacingMergeTree(version, is_deleted), or leave deletes out with a filter)")

var errMayLoseValues = errors.New("the update lacks large, unchanged values, and a new row can't keep them (set REPLICA IDENTITY FULL on the source table)")

var markDeleted = []byte("1")

// appendReplacing appends the rows that apply message i, whose fields were found. Without
// required_delivery, a change that can't be applied becomes one row as it is, with a warning.
func (e *rowEncoder) appendReplacing(dst []byte, batch *message.Batch, i int, row message.Row) ([]byte, error) {
	edit, problem := e.changes.Read(batch, i)
	switch {
	case problem != nil:
	case edit.Op == message.OpTruncate:
		if problem = e.noteTruncate(batch, i); problem == nil {
			return dst, nil
		}
	default:
		row.Op = edit.Op
		problem = cmp.Or(e.completeRow(batch, i, edit), e.checkOmitted(edit))
	}

	switch {
	case problem != nil && e.writer.isStrict:
		return dst, problem
	case problem != nil && route.IsRemoval(batch, i):
		e.writer.warnOfRemoval(problem)
		return dst, nil
	case problem != nil:
		e.writer.warnOfProblem(problem)
	case edit.OldKey != nil && e.target.replacing.deleted >= 0:
		// This row comes first. If the sorting key maps both values to one, the new row replaces it.
		var err error
		if dst, err = e.appendOldKey(dst, row, edit.OldKey); err != nil {
			return dst, err
		}
	}

	dst, err := e.appendFound(dst, row)
	if err != nil && problem != nil {
		err = fmt.Errorf("%w; also, %v", err, problem)
	}

	return dst, err
}

func (w *writer) warnOfProblem(problem error) {
	if !w.hasWarned.Swap(true) {
		w.claim.Log.Warn("a record is written as it is, and may leave the table in a wrong state", "table", w.config.Table, "error", problem,
			"hint", "required_delivery: effectively-once refuses such records")
	}
}

// completeRow sets the version and the mark of a change. An error says why the row would be wrong.
func (e *rowEncoder) completeRow(batch *message.Batch, i int, edit *changes.Edit) error {
	r, isDelete := e.target.replacing, edit.Op == message.OpDelete
	version, isVersioned := batch.Meta(i, route.VersionKey)
	switch {
	case !isVersioned || r.version < 0 || r.mapsVersion:
	case len(version) == 0 || len(bytes.Trim(version, "0123456789")) > 0:
		return fmt.Errorf("metadata %s is %.40q, not a number", route.VersionKey, version)
	case r.fillsVersion && e.found[r.version].raw == nil:
		e.found[r.version] = field{raw: version, source: -1}
	case r.deleted >= 0:
		return fmt.Errorf("%s (name it unlike any field of the source, and make it a UInt64)", r.describeOwnVersion(e.target))
	}

	if isDelete && r.deleted >= 0 {
		e.found[r.deleted] = field{raw: markDeleted, source: -1}
	}

	if err := e.checkKeyAndVersion(isDelete, isVersioned || isDelete); err != nil {
		return err
	}

	if r.deleted < 0 && (isDelete && !e.writer.keepsOperation || edit.OldKey != nil) {
		return errNoDeleteMark
	}

	return nil
}

// checkOmitted refuses an update whose row would erase large values.
func (e *rowEncoder) checkOmitted(edit *changes.Edit) error {
	if len(edit.Omitted) == 0 {
		return nil
	}

	r, lacksValue := e.target.replacing, false
	for at := range e.found {
		lacksValue = lacksValue || !e.hasValue(at) && at != r.version && at != r.deleted
	}

	switch {
	case edit.MayLackFields && !lacksValue:
	case slices.ContainsFunc(edit.Omitted, e.isStored):
		return fmt.Errorf("the update lacks the large, unchanged values of %q, and a new row can't keep them (set REPLICA IDENTITY FULL on the source table)", edit.Omitted)
	case edit.MayLackFields:
		e.writer.warnOfProblem(errMayLoseValues) // a step may have renamed the column
	}

	return nil
}

func (e *rowEncoder) checkKeyAndVersion(isDelete, needsVersion bool) error {
	r := e.target.replacing
	for _, at := range r.required {
		switch {
		case e.hasValue(at):
		case isDelete:
			return fmt.Errorf("the delete has no value for %q of the table's key (use the key of the source table, or set REPLICA IDENTITY FULL on it in PostgreSQL)", e.target.names[at])
		default:
			return fmt.Errorf("the record has no value for %q of the table's key (fix the record, or make the column Nullable)", e.target.names[at])
		}
	}

	if needsVersion && r.version >= 0 && !e.hasValue(r.version) && !e.target.columns[r.version].hasDefault {
		return fmt.Errorf("the change has no value for the version %q (use a UInt64 column that the source doesn't have: it gets %s)", e.target.names[r.version], route.VersionKey)
	}

	return nil
}

func (e *rowEncoder) hasValue(column int) bool {
	raw := e.found[column].raw
	return raw != nil && string(raw) != "null"
}

// isStored reports whether a field of the payload goes to a column.
func (e *rowEncoder) isStored(name string) bool {
	if e.writer.columns == nil {
		at, _ := e.target.finder.Find(name)
		return at >= 0
	}

	return slices.ContainsFunc(e.writer.columns, func(c column) bool {
		return slices.ContainsFunc(route.KeyPartsOf(c.value.Tokens()), func(part route.KeyPart) bool {
			return part.Namespace == "payload" && (part.Name == "" || part.Name == name)
		})
	})
}

// appendOldKey appends a line that deletes the key which a row had before an update.
func (e *rowEncoder) appendOldKey(dst []byte, row message.Row, oldKey []changes.OldValue) ([]byte, error) {
	r := e.target.replacing
	e.saved = append(e.saved[:0], e.found...)
	defer copy(e.found, e.saved)

	for k, old := range oldKey {
		if old.JSON != nil {
			e.found[r.key[k]].raw = old.JSON
		}
	}

	e.found[r.deleted] = field{raw: markDeleted, source: -1}
	dst, err := e.appendFound(dst, row)
	return append(dst, '\n'), err
}

// appendLSN appends a place in PostgreSQL's log, such as 16/B374D848, as a number.
func appendLSN(dst []byte, text string) ([]byte, bool) {
	upper, lower, _ := strings.Cut(text, "/")
	high, highErr := strconv.ParseUint(upper, 16, 32)
	low, lowErr := strconv.ParseUint(lower, 16, 32)
	if highErr != nil || lowErr != nil {
		return dst, false
	}

	return strconv.AppendUint(dst, high<<32|low, 10), true
}

// findLSN finds postgres.lsn for an integer column. As the version it would be equal for a whole transaction,
// so completeRow uses the place of the change itself.
func (e *rowEncoder) findLSN(batch *message.Batch, i, column int, text string) bool {
	if r := e.target.replacing; r != nil && r.version == column && r.fillsVersion {
		if _, ok := batch.Meta(i, route.VersionKey); ok {
			return true
		}
	}

	start, ok := len(e.text), false
	if e.text, ok = appendLSN(e.text, text); ok {
		e.found[column] = field{raw: e.text[start:], source: -1}
	}

	return ok
}
