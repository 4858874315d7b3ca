package expr

import (
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// This file has ${message:before} and ${message:after}, the rows of a change.

// IsRow reports whether the token is ${message:before}, a field of it, or ${message:after}. Its value is JSON.
func (t *Token) IsRow() bool {
	return t.Namespace == "message" && (t.Selector == "after" || t.Selector == "before" || strings.HasPrefix(t.Selector, "before."))
}

// IsRow reports whether the template is only a token for which Token.IsRow is true.
func (t *Template) IsRow() bool {
	_, _, isSingle := t.Single()
	return isSingle && t.tokens[0].IsRow()
}

// compileRowField compiles the path in ${message:before.price}, if there is one.
func (t *Token) compileRowField() (err error) {
	if field, ok := strings.CutPrefix(t.Selector, "before."); ok && field == "" {
		return errEmptyName
	} else if ok {
		t.rowField, err = compileReadings(field, fieldpath.Token)
	}

	return err
}

// rowValue returns the value of a token for which IsRow is true. It is null if the message has none.
func (t *Token) rowValue(b *message.Batch, i int) gjson.Result {
	row, payload := b.Row(i), b.Payload(i)
	switch {
	case row.Table == nil || !jsontext.Valid(payload):
	case t.Selector != "after" && (row.Op == message.OpUpdate || row.Op == message.OpDelete):
		return t.rowField.find(stringView(oldRow(row, payload)))
	case t.Selector == "after" && row.Op != message.OpDelete && row.Op != message.OpTruncate:
		return t.rowField.find(stringView(payload))
	}

	return gjson.Result{}
}

// oldRow returns an object with the fields whose old values are known. A field without a column was made by a step.
func oldRow(row message.Row, payload []byte) (object []byte) {
	if document := row.OldDocument(); document != nil {
		return document
	}

	table, hasAll := row.Table, row.Table.FullBefore && !row.LacksBefore()

	var name []byte
	for members, _ := jsontext.NewMembers(payload); members.Next(); {
		name = jsontext.AppendUnescaped(name[:0], members.Name)
		at := table.Index(stringView(name))
		if at < 0 {
			continue
		}

		value, isChanged := row.Before(at)
		if !isChanged && !row.IsUnchanged(at) && (hasAll || slices.Contains(table.Key, at)) {
			value = members.Value
		}

		if len(value) > 0 {
			object = append(append(append(append(object, `,"`...), members.Name...), `":`...), value...)
		}
	}

	return jsontext.CloseObject(object, 0)
}
