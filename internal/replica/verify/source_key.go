package verify

import (
	"encoding/base64"
	"encoding/hex"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// translateKeys gives the source's form to the keys that only the target has shown. A scan can miss a row that is
// being updated, so the source must be asked for each of them.
func (c *comparison) translateKeys(suspects []*suspect) {
	converter := db.NewConverter(c.From.System, colconv.Settings{OnInexact: "fail"})
	for _, s := range suspects {
		if s.source.key != nil || !c.hasKey() {
			continue
		}

		row := c.target.unpackKey(s.target.key)
		for _, i := range c.From.Key {
			row[i] = c.translate(converter, i, row[i])
		}

		if c.source.identify(row) == s.id {
			s.translatedKey = c.source.packKey(row)
		}
	}
}

// translate returns nil for a rare type, and if several values of the source could have become this one.
func (c *comparison) translate(converter *db.Converter, column int, raw []byte) []byte {
	rule, to := c.target.rules[column], &c.From.Columns[column].Column
	if rule.isVerbatim {
		return raw
	}

	mayBeRounded := c.Values.OnInexact == "round" && !slices.Contains([]message.Type{message.TypeInt, message.TypeText, message.TypeUUID}, to.Type)
	value, err := converter.ValueFor(c.target.table, column, raw, to)
	if err != nil || value.IsNull() || !rule.isSameType && (mayBeRounded || rule.to.Padded && !to.Padded && to.Type != message.TypeUUID) {
		return nil
	}

	text, isPostgres := slices.Clone(value.Text), c.From.System == message.SystemPostgres
	switch to.Type {
	case message.TypeInt:
		return text
	case message.TypeDecimal, message.TypeText, message.TypeUUID, message.TypeDate, message.TypeTimestamp:
	case message.TypeInstant:
		if isPostgres {
			return append(text, "+00"...)
		}
	case message.TypeBytes:
		if isPostgres {
			return hex.AppendEncode([]byte(`\x`), text)
		}

		text = base64.StdEncoding.AppendEncode(nil, text)
	default:
		return nil
	}

	if isPostgres {
		return text
	}

	return jsontext.AppendString(nil, text)
}
