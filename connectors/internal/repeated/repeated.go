// Package repeated finds columns with the same name in the result of a query. A record is a JSON object, so steps
// and outputs would see only one of them.
package repeated

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Hint says how to fix such a query.
const Hint = "give each column its own name with AS"

// ErrName is in all errors of this package.
var ErrName = errors.New("the result has several columns with the name")

func nameError(name string) error {
	return cause.InField(name, fmt.Errorf("%w %q (%s)", ErrName, name, Hint))
}

// CheckColumns refuses any repeated name.
func CheckColumns(columns []message.Column) error {
	isTaken := map[string]bool{}
	for _, column := range columns {
		if isTaken[column.Name] {
			return nameError(column.Name)
		}

		isTaken[column.Name] = true
	}

	return nil
}

// CheckRow refuses an object in which a name has different values. Equal ones lose nothing, such as the key of a
// join with SELECT *.
func CheckRow(object []byte) error {
	type field struct{ name, value []byte }
	fields := make([]field, 0, 64) // on the stack
	members, _ := jsontext.NewMembers(object)
	for members.Next() {
		fields = append(fields, field{members.Name, members.Value})
	}

	slices.SortFunc(fields, func(a, b field) int { return bytes.Compare(a.name, b.name) })
	for i := 1; i < len(fields); i++ {
		if bytes.Equal(fields[i-1].name, fields[i].name) && !bytes.Equal(fields[i-1].value, fields[i].value) {
			return nameError(string(jsontext.AppendUnescaped(nil, fields[i].name)))
		}
	}

	return nil
}
