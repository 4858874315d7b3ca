package format

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// Table describes the records of a source to outputs with typed columns.
func (c *CSVConfig) Table() *message.Table {
	cell := &message.Column{Spelling: message.SpellingCell, Nullable: c.EmptyAsNull}
	if order, _ := dateOrder(c.DateFormat); c.DecimalComma || order != "" { // validate has checked it
		cell.Notation = &message.Notation{DecimalComma: c.DecimalComma, DateOrder: order}
	}

	return &message.Table{Rest: cell}
}

// NotationKeys returns the keys that are set and have an effect only on typed columns.
func (c *CSVConfig) NotationKeys() (keys []string) {
	if c.DecimalComma {
		keys = append(keys, "csv.decimal_comma")
	}

	if c.DecimalPoint {
		keys = append(keys, "csv.decimal_point")
	}

	if c.DateFormat != "" {
		keys = append(keys, "csv.date_format")
	}

	return keys
}

// dateFormats match a date format in lower case. A time of day may follow the date.
var dateFormats = func() map[string]*regexp.Regexp {
	const day, month, year = `(dd?|tt?|%-?[de]|0?2)`, `(mm?|%-?m|0?1)`, `(y|yy|yyyy|jjjj|%y|2006)`
	pattern := func(parts ...string) *regexp.Regexp {
		return regexp.MustCompile(`^` + strings.Join(parts, `[./-]? ?`) + `\.?([ t,].*)?$`)
	}

	return map[string]*regexp.Regexp{
		"DMY": pattern(day, month, year), "MDY": pattern(month, day, year), "": pattern(`(y|yyyy|jjjj|%y|2006)`, month, day),
	}
}()

// dateOrder returns the message.Notation.DateOrder of a format such as DD.MM.YYYY or %m/%d/%Y.
func dateOrder(format string) (string, error) {
	if format == "" {
		return "", nil
	}

	for order, pattern := range dateFormats {
		if pattern.MatchString(strings.ToLower(format)) {
			return order, nil
		}
	}

	return "", fmt.Errorf("%q doesn't show the order of day, month and year in digits (write it like DD.MM.YYYY or MM/DD/YYYY)", format)
}
