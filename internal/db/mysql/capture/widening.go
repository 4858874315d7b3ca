package capture

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/message"
)

// FindLoss says why a new definition may not hold each value of the old one, or returns "".
func FindLoss(was, is *db.Column) string {
	switch {
	case was.Nullable && !is.Nullable:
		return fmt.Sprintf("column %s became NOT NULL", is.Name)
	case !keepsCharacters(was, is):
		return fmt.Sprintf("column %s got another character set", is.Name)
	case was.Native != is.Native && !keepsValues(&was.Column, &is.Column):
		return fmt.Sprintf("column %s was changed from %s to %s", is.Name, was.Native, is.Native)
	}

	return ""
}

// BlobBytes has the limits of the types for long values.
var BlobBytes = map[string]int64{
	"tinytext": 1<<8 - 1, "text": 1<<16 - 1, "mediumtext": 1<<24 - 1, "longtext": 1<<32 - 1,
	"tinyblob": 1<<8 - 1, "blob": 1<<16 - 1, "mediumblob": 1<<24 - 1, "longblob": 1<<32 - 1,
}

const maxCharBytes = 4

func keepsCharacters(was, is *db.Column) bool {
	charset := func(column *db.Column) string {
		name, _, _ := strings.Cut(strings.TrimPrefix(column.Details, "CHARACTER SET "), " ")
		return name
	}
	from, to := charset(was), charset(is)
	if from == to || to != "utf8mb4" {
		return from == to
	}

	// The limit of a long type is in bytes, of which UTF-8 may need more.
	limit := BlobBytes[dial.BaseType(is.Native)]
	return strings.HasPrefix(from, "utf8") || from != "" && from != "binary" && (limit == 0 || limit > BlobBytes[dial.BaseType(was.Native)])
}

// keepsValues reports whether a new type holds each value of the old one unchanged.
func keepsValues(was, is *message.Column) bool {
	from, to := dial.BaseType(was.Native), dial.BaseType(is.Native)
	if was.Type != is.Type || from == "year" || to == "year" {
		return false
	}

	switch is.Type {
	case message.TypeInt:
		return was.Unsigned == is.Unsigned && is.Size >= was.Size || was.Unsigned && is.Size > was.Size
	case message.TypeDecimal:
		return (was.Unsigned || !is.Unsigned) && is.Scale >= was.Scale && is.Size-is.Scale >= was.Size-was.Scale
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		return is.Scale >= was.Scale
	case message.TypeEnum, message.TypeText, message.TypeBytes:
		if from == "enum" || from == "set" { // the order of a SET's labels is also that within its values
			old, labels := dial.Labels(was.Native), dial.Labels(is.Native)
			return from == to && len(labels) >= len(old) && slices.Equal(old, labels[:len(old)])
		}

		return holdsStrings(was, is)
	}

	return false
}

func holdsStrings(was, is *message.Column) bool {
	from, to := dial.BaseType(was.Native), dial.BaseType(is.Native)
	if limit := BlobBytes[to]; limit > 0 {
		longest := cmp.Or(BlobBytes[from], int64(was.Size)*maxCharBytes)
		return longest > 0 && longest <= limit
	}

	// BINARY adds zeros, and CHAR drops spaces.
	return was.Size > 0 && is.Size >= was.Size && (!is.Padded || from == "char")
}
