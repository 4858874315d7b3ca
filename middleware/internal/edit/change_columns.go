package edit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type changeColumnsConfig struct {
	Prefix string `yaml:"prefix" default:"_" doc:"The start of the names of both fields."`
}

// Summary implements route.Summarizer.
func (*changeColumnsConfig) Summary() string {
	return "Makes a new row of each captured change, for a lake or a history table. It adds `_version`, and `_operation`, which is `read`, `insert`, `update`, " +
		"`delete` or `truncate`. A changed key also gives a delete of the old one. See [a database in a lake](../../guides/object-stores.md#keep-a-database-in-a-lake)."
}

var fieldPrefix = regexp.MustCompile(`^\w*$`)

// Validate checks the configuration.
func (c *changeColumnsConfig) Validate(route.Side) (errs []error) {
	route.NewRefuser(&errs)(!fieldPrefix.MatchString(c.Prefix), "prefix", "may have only letters, digits and _", "for example, _mqb_")
	return errs
}

func (*changeColumnsConfig) capabilities() route.MiddlewareCapabilities {
	return route.MiddlewareCapabilities{Shape: route.ShapeSplit, DerivesIDs: true, Edits: true, ReadsFields: true, ReplaySame: true}
}

// ChangeTarget implements route.ChangeApplier: readers take the newest row of each key.
func (*changeColumnsConfig) ChangeTarget() *route.ChangeTarget {
	return &route.ChangeTarget{NeedsWholeRows: true}
}

// TraceKey implements route.KeyTracer.
func (c *changeColumnsConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	switch part {
	case route.KeyPart{Namespace: "payload", Name: c.Prefix + "operation"}:
		part = route.KeyPart{Namespace: "metadata", Name: "operation"} // each system has its own prefix
	case route.KeyPart{Namespace: "payload", Name: c.Prefix + "version"}:
		part = route.KeyPart{Namespace: "metadata", Name: route.VersionKey}
	}

	return []route.KeyPart{part}, true
}

func (c *changeColumnsConfig) open(w worker) connectors.Middleware {
	return &changeLogger{worker: w, operationField: c.Prefix + "operation", versionField: c.Prefix + "version", out: message.NewBatch()}
}

// changeLogger is the middleware of change_columns.
type changeLogger struct {
	worker
	operationField, versionField string

	ids           elementIDs
	out           *message.Batch
	payload, name []byte
}

// Process implements connectors.Middleware.
func (l *changeLogger) Process(_ context.Context, b *message.Batch) error {
	return l.expand(b, &l.out, l.logChange)
}

func (l *changeLogger) logChange(b *message.Batch, i int) error {
	if err := checkChange(b, i); err != nil {
		return err
	}

	row := b.Row(i)
	if row.Op != message.OpUpdate || !row.KeyChanged() {
		if err := l.appendRow(b, i, row.Op); err != nil {
			return err
		}

		for j := range b.MetaLen(i) {
			name, value := b.MetaAt(i, j)
			l.out.AddMeta(view(name), value)
		}

		return nil
	}

	if !hasOldValues(row) {
		return errors.New("the update changed the key, but a step has lost its old value (keep the key as a top-level field)")
	}

	l.ids.begin(b, i)
	for part, op := range [...]message.Op{message.OpDelete, message.OpUpdate} {
		if err := l.appendRow(b, i, op); err != nil {
			return err
		}

		l.ids.addMetadata(l.out, b, i, part)
	}

	return nil
}

var errNotCaptured = errors.New("the record isn't a row with a version (use this step in the route that captures the changes)")

// checkChange refuses a message from which a reader would get a wrong current row.
func checkChange(b *message.Batch, i int) error {
	row := b.Row(i)
	if version, _ := b.Meta(i, route.VersionKey); row.Table == nil || !jsontext.IsNumber(version) || row.Op == message.OpRead && hasLostOperation(b, i) {
		return errNotCaptured
	}

	if !row.HasNotes() || row.Op != message.OpUpdate {
		return nil
	}

	name, isPartial := row.ComputedWithout()
	for c := 0; c < len(row.Table.Columns) && !isPartial; c++ {
		if isPartial = row.IsUnchanged(c); isPartial {
			name = []byte(row.Table.Columns[c].Name)
		}
	}

	if isPartial {
		return fmt.Errorf("the update lacks the large, unchanged value of %q (set REPLICA IDENTITY FULL on %s, and copy it again)", name, row.Table.QualifiedName())
	}

	return nil
}

// hasLostOperation reports whether only the metadata says that a message is a change, as after a broker.
func hasLostOperation(b *message.Batch, i int) bool {
	for j := range b.MetaLen(i) {
		if name, value := b.MetaAt(i, j); bytes.HasSuffix(name, []byte(".operation")) && slices.Contains([]string{"update", "delete", "truncate"}, view(value)) {
			return true
		}
	}

	return false
}

// appendRow adds message i without its metadata. If op differs from its operation, the row has the old values.
func (l *changeLogger) appendRow(b *message.Batch, i int, op message.Op) error {
	row := b.Row(i)
	if l.payload = append(l.payload[:0], '{'); op == message.OpTruncate {
		l.appendNulls(row.Table)
	} else if err := l.appendFields(b.Payload(i), row, op != row.Op); err != nil {
		return err
	}

	version, _ := b.Meta(i, route.VersionKey)
	for _, text := range [...]string{`"`, l.operationField, `":"`, op.String(), `","`, l.versionField, `":`, view(version), "}"} {
		l.payload = append(l.payload, text...)
	}

	if op != row.Op {
		row = message.Row{Table: row.Table}
	}

	row.Op = message.OpInsert
	l.out.Append(l.payload, b.Msg(i).Ordinal, b.Msg(i).Next)
	l.out.SetKey(b.Key(i))
	l.out.CopyTime(b, i)
	l.out.SetRow(l.out.Len()-1, row)

	return nil
}

// appendNulls gives a truncate the fields of its table, since the first row of a CSV file makes the header.
func (l *changeLogger) appendNulls(table *message.Table) {
	for c := range table.Columns {
		if name := table.Columns[c].Name; name != l.operationField && name != l.versionField {
			l.payload = append(jsontext.AppendString(l.payload, []byte(name)), ":null,"...)
		}
	}
}

func (l *changeLogger) appendFields(object []byte, row message.Row, isOld bool) error {
	fields, ok := jsontext.NewMembers(object)
	if !ok || !jsontext.Valid(object) {
		return errors.New("the payload isn't a JSON object")
	}

	for fields.Next() {
		if name := view(fields.Name); name == l.operationField || name == l.versionField {
			return fmt.Errorf("the row already has the field %s (choose another prefix)", name)
		}

		value := fields.Value
		if isOld {
			value = l.oldValue(row, fields.Name, value)
		}

		l.payload = append(append(append(l.payload, '"'), fields.Name...), `":`...)
		l.payload = append(append(l.payload, value...), ',')
	}

	return nil
}

func (l *changeLogger) oldValue(row message.Row, escapedName, value []byte) []byte {
	l.name = jsontext.AppendUnescaped(l.name[:0], escapedName)
	if column := row.Table.Index(view(l.name)); column >= 0 {
		if before, ok := row.Before(column); ok {
			return before
		}
	}

	return value
}
