package format

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors/format/csvjson"
)

// ErrEscapedQuote means that a text seems to need csv.escape.
var ErrEscapedQuote = errors.New("a backslash seems to escape a quote, as in Spark's files (set csv.escape: backslash, or none if backslashes are text)")

func (c *CSVConfig) backslashes() csvjson.Backslashes {
	switch c.Escape {
	case "backslash":
		return csvjson.BackslashEscapes
	case "none":
		return csvjson.BackslashIsText
	}

	return csvjson.BackslashUnknown
}

// ExplainEscapes adds ErrEscapedQuote to the error of a record without an end, if that may be the reason.
func (c *CSVConfig) ExplainEscapes(cause error, record []byte) error {
	if quote, _ := c.QuoteByte(); c.Escape == "" && bytes.Contains(record, []byte{'\\', quote}) {
		return fmt.Errorf("%w: %w", cause, ErrEscapedQuote)
	}

	return cause
}
