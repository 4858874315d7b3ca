package format

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format/csvjson"
)

// Columns is what a later run needs to continue a csv file.
type Columns struct {
	// Fingerprint identifies the columns, the separator and the quote.
	Fingerprint string `json:"columns,omitempty"`
	// Names are the columns, if neither the configuration nor a header provides them.
	Names []string `json:"names,omitempty"`
}

// Columns returns the columns of the current file. Formats other than csv have none.
func (e *Encoder) Columns() Columns {
	if e.csv == nil {
		return Columns{}
	}

	return Columns{e.csv.fingerprint(), e.csv.discoveredColumns()}
}

// InspectEnd reads a text and reports whether it ends inside a record, and inside a quoted field.
// Csv needs the whole text. For other formats, its last bytes are enough.
func (e *Encoder) InspectEnd(text io.Reader) (inRecord, inQuotes bool, err error) {
	var quotes quoteTracker
	if e.csv != nil {
		quotes = quoteTracker{quote: e.csv.quote, separators: string([]byte{e.csv.separator, e.delimiter[len(e.delimiter)-1]})}
	}

	var last []byte // as many bytes as a delimiter has
	for buf := make([]byte, chunkBytes); ; {
		n, err := text.Read(buf)
		last = append(last, buf[max(0, n-len(e.delimiter)):n]...)
		last = last[max(0, len(last)-len(e.delimiter)):]
		if e.csv != nil {
			for _, b := range buf[:n] {
				quotes.trackByte(b)
			}
		}

		if err == io.EOF {
			return len(last) > 0 && !bytes.Equal(last, e.delimiter), quotes.inside, nil
		}

		if err != nil {
			return false, false, err
		}
	}
}

// ContinueFile takes the columns of csv from the header of an existing text. Without a header, they are
// those of the last run.
func (e *Encoder) ContinueFile(path string, text io.Reader, last Columns) error {
	c := e.csv
	if c == nil {
		return nil
	}

	if c.header {
		names, err := c.readHeader(text, e.delimiter, last.Fingerprint != "")
		if err != nil {
			return connectors.Permanent(fmt.Errorf("the header of %s cannot be read: %w", path, err),
				"set csv.separator and csv.quote as in the file, or write to another file")
		}

		if names == nil {
			return nil // compressed and empty
		}

		if len(c.configured) > 0 && !slices.Equal(names, c.configured) {
			return connectors.Permanent(fmt.Errorf("%s has the columns %q, but csv.columns is %q", path, names, c.configured),
				"remove csv.columns, or write to another file")
		}

		c.continueFile(names)
	} else if len(c.configured) == 0 {
		c.continueFile(last.Names)
	}

	if now := c.fingerprint(); last.Fingerprint != "" && now != last.Fingerprint {
		return connectors.Permanent(fmt.Errorf("%s was written with other columns, or with another separator or quote", path),
			"write to another file")
	}

	return nil
}

// MaxHeader is the maximum number of bytes in the header of a csv file.
const MaxHeader = 1 << 20

// readHeader returns the names of an existing text. isOwn means that an earlier run has written to it.
func (e *csvEncoder) readHeader(r io.Reader, delimiter []byte, isOwn bool) ([]string, error) {
	head, err := io.ReadAll(io.LimitReader(r, MaxHeader))
	if err != nil {
		return nil, err
	}

	if len(head) == 0 {
		return nil, nil
	}

	ended := len(head) < MaxHeader
	head = SkipBlankRows(bytes.TrimPrefix(head, BOM), delimiter)
	s, err := csvjson.New(e.separator, e.quote)
	if err != nil {
		return nil, err
	}

	s.SetDelimiter(delimiter)
	names, res := s.Fields(head, ended)
	switch {
	case len(head) == 0:
		return nil, errors.New("it is empty")
	case res.Status == csvjson.Incomplete:
		return nil, errors.New("it has no end")
	case res.Status != csvjson.Record:
		return nil, ErrOpenQuote
	}

	if err := e.checkDialect(head[:res.N], names); err != nil && !isOwn {
		return nil, err
	}

	seen := make(map[string]bool, len(names))
	for i, n := range names {
		if e.escapesFormulas && strings.HasPrefix(n, "'") && isFormula([]byte(n[1:])) {
			names[i] = n[1:]
		}

		if seen[n] {
			return nil, fmt.Errorf("it names %q twice", n)
		}

		seen[n] = true
	}

	return names, nil
}

// checkDialect refuses a header with other line ends or another separator. No field would match its names.
func (e *csvEncoder) checkDialect(header []byte, names []string) error {
	if slices.Contains(header, e.quote) || slices.Equal(names, e.configured) {
		return nil
	}

	if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, "\r") }) {
		return errors.New(`its lines end with CR (set delimiter: "\r")`)
	}

	if at := strings.IndexAny(names[0], candidateSeparators); len(names) == 1 && at >= 0 {
		return fmt.Errorf("its fields are separated by %q, not by %q", names[0][at], e.separator)
	}

	return nil
}
