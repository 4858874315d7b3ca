package format

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/format/csvjson"
	"github.com/mqbridge/mqb/route"
)

// CSVConfig says how to read and write csv.
type CSVConfig struct {
	Separator  string   `yaml:"separator" default:"," doc:"One byte: the character itself, comma, semicolon, pipe, tab, space, hex (0x1f), or auto to detect it from the first two records (sources). A first line such as sep=; overrides it. With the default, a source also reads a file that clearly uses semicolons, tabs or pipes. comma refuses such a file."`
	Quote      string   `yaml:"quote" default:"\"" doc:"One byte: the character itself, or hex. none: quotes are characters like any other, and a sink refuses records that would need them."`
	Header     bool     `yaml:"header" default:"true" doc:"The first record names the columns."`
	Columns    []string `yaml:"columns" doc:"The names of the columns. A source uses them instead of the header, a sink instead of the fields of the first record. A sink that continues a file keeps the file's header."`
	Nested     string   `yaml:"nested" doc:"Sinks: flatten (the default) turns the fields of nested objects into columns such as a.b. json writes nested objects as JSON."`
	OnMismatch string   `yaml:"on_mismatch" default:"warn" doc:"What to do if the fields of a record don't match the columns. warn drops extra fields and leaves missing ones empty. fail makes it a bad record (on_error)."`

	SkipRows       *int   `yaml:"skip_rows" min:"0" doc:"Sources: how many lines to skip above the header, such as a title. Empty lines count, but a first line such as sep=; doesn't. Without this key, a file that seems to begin with a title or a comment is refused. 0 says that the first line is the header."`
	TrimSpaces     string `yaml:"trim_spaces" enum:"auto|always|never" doc:"Sources: auto (the default) drops the spaces around names in the header. It also drops those around cells, if the header and the first record have a space after each separator. Spaces inside quotes always stay."`
	EmptyAsNull    bool   `yaml:"empty_as_null" doc:"Sources: an empty cell is null, and two quotes are an empty text, as in PostgreSQL's CSV and in the files that mqb writes. A row of empty cells is then a record."`
	DecimalComma   bool   `yaml:"decimal_comma" doc:"Sources: numbers are written like 1.234,5. This applies to the numeric columns of databases, Parquet and Avro. Payloads keep the text of the file."`
	DateFormat     string `yaml:"date_format" doc:"Sources: the order of day and month, such as DD.MM.YYYY or MM/DD/YYYY. This applies to the date and timestamp columns of databases, Parquet and Avro. Payloads keep the text of the file."`
	EscapeFormulas bool   `yaml:"escape_formulas" doc:"Sinks: put an apostrophe before a text that begins with =, +, - or @, so that spreadsheets don't run it as a formula. Numbers stay as they are. Other programs, and mqb, read the apostrophe as part of the text."`

	// The stored hash of a part covers this struct as JSON, so each further field needs omitempty.
	Escape       string `yaml:"escape" json:",omitempty" enum:"backslash|none" doc:"Sources: backslash reads files in which it escapes quotes and backslashes inside quotes, as Spark writes them. With none, backslashes are text. They are also text without this key, but a record that seems to have escapes is a bad record or gets a note."`
	DecimalPoint bool   `yaml:"decimal_point" json:",omitempty" doc:"Sources: 1.250 means 1.25, even if other cells look like 3,50. Without this key or decimal_comma, it is not a number in such a file."`
}

func (c *CSVConfig) validate(side route.Side) []error {
	var errs []error
	sep, err := c.SeparatorByte()
	if err != nil {
		errs = append(errs, fmt.Errorf("separator: %w", err))
	}

	quote, err := c.QuoteByte()
	if err != nil {
		errs = append(errs, fmt.Errorf("quote: %w", err))
	}

	if len(errs) == 0 && sep != AutoSeparator {
		if _, err := csvjson.New(sep, quote); err != nil {
			errs = append(errs, fmt.Errorf("separator: %w", err))
		}
	}

	if c.Escape == "backslash" && (quote == csvjson.NoQuote || quote == '\\') {
		errs = append(errs, fmt.Errorf("escape: has no effect with quote: %s (remove one of them)", c.Quote))
	}

	if c.DecimalComma && c.DecimalPoint {
		errs = append(errs, errors.New("decimal_point: contradicts decimal_comma (remove one of them)"))
	}

	if side == route.Input && !c.Header && len(c.Columns) == 0 {
		errs = append(errs, fmt.Errorf("columns: is required with header: false"))
	}

	if side == route.Output && c.Separator == "auto" {
		errs = append(errs, fmt.Errorf("separator: auto is for sources"))
	}

	switch c.Nested {
	case "", "json", "flatten":
	default:
		errs = append(errs, fmt.Errorf("nested: unknown value %q (use json or flatten)", c.Nested))
	}

	switch c.OnMismatch {
	case "", "warn", "fail":
	default:
		errs = append(errs, fmt.Errorf("on_mismatch: unknown value %q (use warn or fail)", c.OnMismatch))
	}

	if _, err := dateOrder(c.DateFormat); err != nil {
		errs = append(errs, fmt.Errorf("date_format: %w", err))
	}

	return errs
}

// validateUse refuses keys that are set for the other side, or for another format.
func (c *CSVConfig) validateUse(side route.Side, isCSV bool) (errs []error) {
	for _, key := range []struct {
		name  string
		isSet bool
		side  route.Side
	}{
		{"skip_rows", c.SkipRows != nil, route.Input},
		{"trim_spaces", c.TrimSpaces != "", route.Input},
		{"empty_as_null", c.EmptyAsNull, route.Input},
		{"decimal_comma", c.DecimalComma, route.Input},
		{"decimal_point", c.DecimalPoint, route.Input},
		{"escape", c.Escape != "", route.Input},
		{"date_format", c.DateFormat != "", route.Input},
		{"escape_formulas", c.EscapeFormulas, route.Output},
	} {
		switch {
		case !key.isSet:
		case side != key.side:
			errs = append(errs, fmt.Errorf("csv.%s: has no effect on an %s (set it on the %s)", key.name, side, key.side))
		case !isCSV:
			errs = append(errs, fmt.Errorf("csv.%s: has no effect without format: csv", key.name))
		}
	}

	return errs
}

func (c *CSVConfig) rowsToSkip() int {
	if c.SkipRows == nil {
		return 0
	}

	return *c.SkipRows
}

// AutoSeparator means that the first records decide about the separator.
const AutoSeparator byte = 0

// SeparatorByte returns the separator, or AutoSeparator.
func (c *CSVConfig) SeparatorByte() (byte, error) {
	switch c.Separator {
	case "", "comma":
		return ',', nil
	case "semicolon":
		return ';', nil
	case "pipe":
		return '|', nil
	case "auto":
		return AutoSeparator, nil
	case "tab", `\t`:
		return '\t', nil
	case "space":
		return ' ', nil
	}

	return parseByte(c.Separator)
}

// QuoteByte returns the quote, or csvjson.NoQuote.
func (c *CSVConfig) QuoteByte() (byte, error) {
	switch c.Quote {
	case "":
		return '"', nil
	case "none":
		return csvjson.NoQuote, nil
	}

	return parseByte(c.Quote)
}

// usesAnyOf reports whether text contains the separator or the quote.
func (c *CSVConfig) usesAnyOf(text []byte) bool {
	separator, _ := c.SeparatorByte()
	quote, _ := c.QuoteByte()
	if separator == AutoSeparator {
		return bytes.ContainsAny(text, candidateSeparators) || slices.Contains(text, quote)
	}

	return slices.Contains(text, separator) || slices.Contains(text, quote)
}

// SkipBlankRows returns text without the empty rows at its beginning.
func SkipBlankRows(text, delimiter []byte) []byte {
	for bytes.HasPrefix(text, delimiter) {
		text = text[len(delimiter):]
	}

	return bytes.TrimLeft(text, "\r\n")
}

func parseByte(s string) (byte, error) {
	if h, ok := strings.CutPrefix(s, "0x"); ok {
		n, err := strconv.ParseUint(h, 16, 7)
		if err != nil || n == 0 {
			return 0, fmt.Errorf("%q is not an ASCII byte in hex", s)
		}

		return byte(n), nil
	}

	if len(s) != 1 || s[0] >= utf8.RuneSelf {
		return 0, fmt.Errorf("must be one ASCII byte, not %q", s)
	}

	return s[0], nil
}

// ErrOpenQuote means that the text ends inside a quoted field.
var ErrOpenQuote = errors.New("a quote opens here and is never closed")
