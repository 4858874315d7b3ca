package mysqlsource

import (
	"context"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Cast implements db.Caster.
func (*source) Cast(_ context.Context, column *db.Column, value colconv.Value) ([]byte, error) {
	text, fits := value.Text, value.Type != message.TypeUnknown

	switch column.Type {
	case message.TypeInt, message.TypeFloat, message.TypeJSON:
		if !jsontext.Valid(text) || !fits && column.Type != message.TypeJSON {
			return nil, db.ErrNoValue
		}

		return text, nil
	case message.TypeBits:
		if number, err := strconv.ParseUint(string(text), 2, 64); err == nil {
			return strconv.AppendUint(nil, number, 10), nil
		}

		fits = false
	case message.TypeBytes:
		text = base64.StdEncoding.AppendEncode(nil, text)
	case message.TypeUUID:
		_, fits = colconv.ParseUUID(text)
	case message.TypeOther: // such as inet6, which only the target checks
		fits = true
	case message.TypeText:
		if dial.BaseType(column.Native) == "set" {
			text, fits = orderLabels(string(text), dial.Labels(column.Native))
		}
	}

	if !fits {
		return nil, db.ErrNoValue
	}

	return jsontext.AppendString(nil, text), nil
}

// orderLabels returns the value of a set as the server prints it.
func orderLabels(text string, labels []string) (ordered []byte, fits bool) {
	given := strings.FieldsFunc(text, func(char rune) bool { return char == ',' })
	labels = slices.DeleteFunc(labels, func(label string) bool { return !slices.Contains(given, label) })
	return []byte(strings.Join(labels, ",")), len(labels) == len(given)
}
