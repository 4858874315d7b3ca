package records

import (
	"bytes"
	"slices"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// marks is a set of the ways in which cells use points and commas.
type marks uint8

const (
	ambiguousPoint marks = 1 << iota // 1.250
	decimalPoint                     // 1.25, 0.125
	decimalComma                     // 3,05
	numberPair                       // 3,50 or 7,12, which may be a list
	digitPair                        // 1,2, which probably is one
	otherComma                       // 1,2,3 or 1,250.5
)

// sampleRecords is how many records are observed between two attempts to end the search.
const sampleRecords = 64

// columnMarks collects the marks of each column of a csv file.
type columnMarks struct {
	separator byte
	columns   []marks
	names     []string // of columns
	records   int
	hasPoints bool // the point is the decimal sign, whatever follows
}

// observe looks at the first records of a batch. The result doesn't depend on where batches end.
func (c *columnMarks) observe(b *message.Batch, records int) {
	for i := 0; i < min(records, b.Len()) && !c.hasPoints; i++ {
		members, _ := jsontext.NewMembers(b.Payload(i))
		for column := 0; members.Next(); column++ {
			if column == len(c.columns) {
				c.columns = append(c.columns, 0)
				c.names = append(c.names, string(jsontext.AppendUnescaped(nil, members.Name)))
			}

			c.columns[column] |= c.classify(members.Value)
		}

		if c.records++; c.records%sampleRecords == 0 {
			c.hasPoints = c.provesPoints()
		}
	}
}

func (c *columnMarks) provesPoints() bool {
	found := c.summary()
	if slices.ContainsFunc(c.columns, func(column marks) bool { return column&ambiguousPoint != 0 }) {
		return found&(ambiguousPoint|decimalComma) == 0
	}

	return found == decimalPoint && c.separator == ','
}

func (c *columnMarks) classify(cell []byte) marks {
	if bytes.IndexByte(cell, '.') < 0 && bytes.IndexByte(cell, ',') < 0 {
		return 0
	}

	size := len(cell) - len(`""`)
	cell = bytes.Trim(cell, "\" +-%€\u00a0")
	if len(cell) == 0 || !isDigit(cell[len(cell)-1]) || len(bytes.TrimLeft(cell, "0123456789., \u00a0\u202f")) > 0 {
		return 0
	}

	whole, fraction, hasComma := bytes.Cut(cell, []byte(","))
	switch {
	case colconv.MayGroupThousands(cell, '.'):
		return ambiguousPoint
	case !hasComma && bytes.Count(cell, []byte(".")) == 1:
		return decimalPoint
	case !hasComma, c.separator != ';' && colconv.MayGroupThousands(cell, ','):
		return 0
	case bytes.ContainsAny(fraction, "., "):
		return otherComma
	case c.separator == ';', len(cell) < size, fraction[0] == '0', bytes.ContainsAny(whole, ". "):
		return decimalComma
	case c.separator == ',' && size == len("1,2") && cell[0] > '0' && cell[0] < fraction[0]:
		return digitPair
	}

	return numberPair
}

// summary returns the marks of the file. Within a column, 1.25 explains 1.250, and 1,2,3 shows that 1,2 is a list.
// Pairs count as decimal commas unless the file has decimal points.
func (c *columnMarks) summary() (all marks) {
	for _, column := range c.columns {
		if column&otherComma != 0 {
			column &= ambiguousPoint | decimalPoint
		}

		if column&(decimalPoint|decimalComma|numberPair) == decimalPoint {
			column &^= ambiguousPoint
		}

		all |= column
	}

	if all&(numberPair|decimalPoint) == numberPair {
		all |= decimalComma
	}

	return all
}

// listFields returns the columns with pairs, or nil if the file has a surer sign of decimal commas.
func (c *columnMarks) listFields() (fields []string) {
	for i, column := range c.columns {
		switch {
		case column&otherComma != 0:
		case column&decimalComma != 0, column&numberPair != 0 && column&ambiguousPoint != 0:
			return nil
		case column&numberPair != 0:
			fields = append(fields, c.names[i])
		}
	}

	return fields
}

// hasAmbiguousPoint reports whether JSON has a string such as "1.250". It is much faster than observe.
func hasAmbiguousPoint(text []byte) bool {
	for {
		at := bytes.IndexByte(text, '.')
		end := at + len(".250")
		if at < 0 || end >= len(text) {
			return false
		}

		if text[end] == '"' || text[end] == ' ' {
			before := bytes.TrimRight(text[:at], "0123456789+- ")
			if bytes.HasSuffix(before, []byte(`:"`)) && colconv.MayGroupThousands(bytes.TrimSpace(text[len(before):end]), '.') {
				return true
			}
		}

		text = text[at+1:]
	}
}

func hasCommaBeforeDigit(text []byte) bool {
	for i := 1; i < len(text); i++ {
		if text[i-1] == ',' && isDigit(text[i]) {
			return true
		}
	}

	return false
}

func isDigit(c byte) bool { return c-'0' <= 9 }
