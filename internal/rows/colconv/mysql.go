package colconv

import (
	"bytes"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// mysqlBoolean is what MySQL makes of the type BOOLEAN.
const mysqlBoolean = "tinyint(1)"

// mysqlTextBytes are the sizes of the text types.
var mysqlTextBytes = map[string]int{"tinytext": 1<<8 - 1, "text": 1<<16 - 1, "mediumtext": 1<<24 - 1}

// checkMySQL refuses a fitted value that MySQL would change even in its strict mode.
func (c *Converter) checkMySQL(v Value, to *message.Column) error {
	switch {
	case v.Type == message.TypeUnknown && (to.Type == message.TypeInt || to.Type == message.TypeDecimal || to.Type == message.TypeFloat):
		return Unfit(v, to) // as the key of a DELETE, MariaDB would take '12abc' for 12
	case to.Type == message.TypeTime && !bytes.Contains(v.Text, []byte(":")) && string(v.Text) != "0" && !c.rounds():
		return Inexact(v, to) // 3600 would become 00:36:00
	case to.Native == "json" && !c.rounds(): // MariaDB's JSON is a longtext
		return c.checkJSONNumbers(v, to)
	case to.Type == message.TypeInt && strings.HasPrefix(to.Native, "year"):
		if len(v.Text) <= 2 && string(v.Text) != "0" { // the server would add a century
			return Unfit(v, to)
		}
	case to.Type == message.TypeText && len(to.Labels) > 0:
		return c.checkSet(v, to)
	case to.Type == message.TypeText && bytes.HasSuffix(v.Text, []byte(" ")):
		if limit, ok := mysqlTextBytes[to.Native]; ok && len(v.Text) > limit { // it cuts spaces with only a note
			return Unfit(v, to)
		}

		if to.Padded && !v.isPaddedTo(to.Size) && !c.rounds() { // it returns a CHAR without them
			return Inexact(v, to)
		}
	}

	return nil
}

// isPaddedTo reports whether the spaces at the end of a text only fill a column such as char(5).
func (v Value) isPaddedTo(size int) bool {
	if v.From != nil && v.From.Type != message.TypeUnknown {
		return v.From.Padded
	}

	return utf8.RuneCount(v.Text) == size
}

// checkSet checks each member of a SET, since the server would take another letter case, and a number
// as a mask.
func (c *Converter) checkSet(v Value, to *message.Column) error {
	if len(v.Text) == 0 {
		return nil
	}

	for member := range bytes.SplitSeq(v.Text, []byte(",")) {
		if !c.isLabel(member, to) {
			return Unfit(v, to)
		}
	}

	return nil
}

// isListedAs reports whether information_schema shows a text as a label. It has a ? for each character of
// four bytes.
func isListedAs(text []byte, label string) bool {
	for len(text) > 0 && label != "" {
		size := 1
		if label[0] == '?' && text[0] >= 0xF0 {
			size = utf8.UTFMax
		} else if text[0] != label[0] {
			return false
		}

		text, label = text[min(size, len(text)):], label[1:]
	}

	return len(text) == 0 && label == ""
}

// checkJSONNumbers refuses a document with a number that is neither an integer of 64 bits nor a double.
func (c *Converter) checkJSONNumbers(v Value, to *message.Column) error {
	text := v.Text
	for i := 0; i < len(text); i++ {
		if first := text[i]; first != '"' && first != '-' && first-'0' > 9 {
			continue
		}

		end, problem := jsontext.Skip(text, i)
		if problem != jsontext.OK {
			return nil // the server refuses it
		}

		if number := text[i:end]; number[0] != '"' && !c.isJSONNumberKept(number) {
			return Inexact(Value{raw: number}, to)
		}

		i = end - 1
	}

	return nil
}

var doubleColumn = &message.Column{Type: message.TypeFloat, Size: 64}

func (c *Converter) isJSONNumberKept(number []byte) bool {
	if jsontext.IsWhole(number) {
		return true
	}

	_, err := c.forParts().Convert(number, nil, doubleColumn)
	return err == nil
}

// mysqlFloatScale returns the 2 of FLOAT(7,2), to which the server rounds.
func mysqlFloatScale(column *message.Column) int {
	_, digits, ok := strings.Cut(column.Native, ",")
	if !ok {
		return math.MaxInt
	}

	digits, _, _ = strings.Cut(digits, ")")
	scale, _ := strconv.Atoi(digits)
	return scale
}
