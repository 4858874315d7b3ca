package format

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/format/csvjson"
)

// CSVLayout is what the beginning of a csv text says about the rest. How records are read depends
// only on the header and the first record, so every run of a growing file reads them the same way.
type CSVLayout struct {
	// Scanner reads the records. It is nil while too little of the text is known.
	Scanner *csvjson.Scanner
	// Start is the offset of the header, or that of the problem after an error.
	Start int
	// End is the offset of the first record. It is 0 while the header is incomplete.
	End int
	// CarriageReturns means that lines end with CR, and perhaps also with LF.
	CarriageReturns bool
	// Notes tell the user what was concluded from the text.
	Notes []string
	// Doubt says why the configuration doesn't seem to fit the text, or is nil.
	Doubt error

	firstRows []sampleRow // from the header on; nil if the user has said where that is
}

// ErrHeaderEncoding means that a header is not valid in the encoding of its text.
var ErrHeaderEncoding = errors.New("the header is not valid text")

// maxSniffed is how much text after the start of the header may decide about the layout.
const maxSniffed = 1 << 20

// layoutReader holds the state of ReadCSVLayout.
type layoutReader struct {
	CSVLayout
	cfg              *CSVConfig
	text, delimiter  []byte
	separator, quote byte
	final, isTSV     bool
}

// ReadCSVLayout reads the beginning of a csv text. final means that the text won't grow. extension is
// that of its file, in lower case.
func (c Config) ReadCSVLayout(text []byte, final bool, extension string) (CSVLayout, error) {
	r := &layoutReader{cfg: c.CSV, text: text, delimiter: c.DelimiterBytes(), final: final, isTSV: extension == ".tsv"}
	var err error
	if r.separator, err = c.CSV.SeparatorByte(); err != nil {
		return r.CSVLayout, err
	}

	if r.quote, err = c.CSV.QuoteByte(); err != nil {
		return r.CSVLayout, err
	}

	err = r.readLayout()
	return r.CSVLayout, err
}

func (r *layoutReader) readLayout() error {
	r.Start = len(r.text) - len(bytes.TrimPrefix(r.text, BOM))
	afterMark := r.Start
	declared, size, unfinished := DeclaredSeparator(r.rest())
	if unfinished && !r.final {
		return nil
	}

	if size > 0 {
		r.separator, r.Start = declared, r.Start+size
	}

	if !r.skipRows() {
		return nil
	}

	if !r.cfg.Header && r.Start > afterMark {
		r.End = r.Start
	}

	r.skipEmptyRows()
	if !r.detectLineEnds() {
		return nil
	}

	isDecided := size > 0 || r.chooseSeparator()
	if !r.cfg.Header {
		if !isDecided {
			return nil
		}

		return r.setScanner(r.cfg.Columns, csvjson.Options{TrimSpaces: r.cfg.TrimSpaces == "always"})
	}

	return r.readHeader(isDecided)
}

func (r *layoutReader) rest() []byte { return r.text[r.Start:] }

func (r *layoutReader) inLines() bool { return string(r.delimiter) == "\n" }

func (r *layoutReader) hasEscapes() bool { return r.cfg.backslashes() == csvjson.BackslashEscapes }

// isSampleFinal reports whether more text can't change the layout.
func (r *layoutReader) isSampleFinal() bool { return r.final || len(r.rest()) > maxSniffed }

// lineSize returns the size of the first line of text with its end, or 0 if it is incomplete. It
// ignores quotes.
func (r *layoutReader) lineSize(text []byte) int {
	if !r.inLines() {
		if at := bytes.Index(text, r.delimiter); at >= 0 {
			return at + len(r.delimiter)
		}

		return 0
	}

	at := bytes.IndexAny(text, "\r\n")
	for _, end := range []string{"\n", "\r\n", "\r\r\n"} {
		switch {
		case at < 0:
			return 0
		case bytes.HasPrefix(text[at:], []byte(end)):
			return at + len(end)
		case !r.final && !r.CarriageReturns && len(text)-at < len(end) && strings.HasPrefix(end, string(text[at:])):
			return 0
		}
	}

	return at + 1
}

// skipRows moves over the lines of csv.skip_rows. It returns false while they are incomplete.
func (r *layoutReader) skipRows() bool {
	for range r.cfg.rowsToSkip() {
		size := r.lineSize(r.rest())
		if size == 0 {
			if r.final && len(r.text) > 0 {
				r.Doubt = fmt.Errorf("the text ends within the %d lines of csv.skip_rows (set a lower number)", r.cfg.rowsToSkip())
			}

			return false
		}

		r.Start += size
	}

	return true
}

// skipEmptyRows moves to the first row with text. A header that csv.columns replaces may be empty.
func (r *layoutReader) skipEmptyRows() {
	empty := " \t\r\n" + string(r.separator)
	if r.separator == AutoSeparator || r.hasSoftSeparator() {
		empty = " \r\n" + candidateSeparators
	}

	for {
		r.Start = len(r.text) - len(SkipBlankRows(r.rest(), r.delimiter))
		size := r.lineSize(r.rest())
		if size == 0 || len(r.cfg.Columns) > 0 || len(bytes.Trim(bytes.TrimSuffix(r.rest()[:size], r.delimiter), empty)) > 0 {
			return
		}

		r.Start += size
	}
}

// detectLineEnds looks at the end of the first row. It returns false while that is unknown.
func (r *layoutReader) detectLineEnds() bool {
	text := r.rest()
	if !r.inLines() {
		return len(text) > 0 || !r.cfg.Header
	}

	quotes := quoteTracker{quote: r.quote, separators: candidateSeparators + string(r.separator), hasEscapes: r.hasEscapes()}
	for i, b := range text[:min(len(text), maxSniffed)] {
		switch {
		case quotes.trackByte(b):
		case b == '\n':
			return true
		case b == '\r' && i+1 < len(text):
			r.CarriageReturns = text[i+1] != '\n'
			return true
		}
	}

	return r.isSampleFinal() && (len(text) > 0 || !r.cfg.Header)
}

func (r *layoutReader) newScanner(separator byte, options csvjson.Options) (*csvjson.Scanner, error) {
	scanner, err := csvjson.New(separator, r.quote)
	if err != nil {
		return nil, err
	}

	options.CarriageReturns, options.EmptyAsNull, options.SkipEmptyRows = r.CarriageReturns, r.cfg.EmptyAsNull, true
	options.Backslashes = r.cfg.backslashes()
	scanner.SetDelimiter(r.delimiter)
	scanner.SetOptions(options)
	return scanner, nil
}

func (r *layoutReader) setScanner(names []string, options csvjson.Options) (err error) {
	if r.Scanner, err = r.newScanner(r.separator, options); err == nil {
		r.Scanner.SetColumns(names)
	}

	return err
}

// readHeader reads the names. It sets the scanner if the separator is decided and a line follows.
func (r *layoutReader) readHeader(isDecided bool) error {
	scanner, err := r.newScanner(r.separator, csvjson.Options{})
	if err != nil {
		return err
	}

	names, res := scanner.Fields(r.rest(), r.final)
	switch {
	case res.Status == csvjson.Incomplete:
		return nil
	case res.Status != csvjson.Record:
		r.Start += res.N
		return r.cfg.ExplainEscapes(ErrOpenQuote, r.rest())
	case !utf8.Valid(r.rest()[:res.N]):
		return ErrHeaderEncoding
	}

	rows := r.sample(r.separator)
	if r.cfg.SkipRows == nil {
		r.firstRows = rows
	}

	header, records := r.rest()[:res.N], SkipBlankRows(r.rest()[res.N:], r.delimiter)
	firstLine := records[:r.lineSize(records)]
	if !isDecided || len(firstLine) == 0 && !r.isSampleFinal() {
		if len(records) == 0 {
			r.End = r.Start + res.N // no record can change that
		}

		return nil
	}

	if len(firstLine) == 0 {
		firstLine = records
	}

	r.End = r.Start + res.N
	r.checkHeader(header, rows)

	options := csvjson.Options{TrimSpaces: r.cfg.TrimSpaces == "always"}
	if !options.TrimSpaces && r.cfg.TrimSpaces != "never" && r.isPadded(header) && r.isPadded(firstLine) {
		options.TrimSpaces = true
		r.Notes = append(r.Notes, "a space follows each separator, so spaces around cells are dropped (csv.trim_spaces: never keeps them)")
	}

	if len(r.cfg.Columns) > 0 {
		return r.setScanner(r.cfg.Columns, options)
	}

	if r.cfg.TrimSpaces != "never" {
		scanner.SetOptions(csvjson.Options{CarriageReturns: r.CarriageReturns, TrimSpaces: true, Backslashes: r.cfg.backslashes()})
		names = r.trimNames(scanner, header, names, options.TrimSpaces)
	}

	for options.Optional < len(names)-1 && names[len(names)-1-options.Optional] == "" {
		options.Optional++ // spreadsheets save columns that were once used
	}

	if err := r.setScanner(names, options); err != nil {
		return err
	}

	if _, res := r.Scanner.Convert(nil, header, true); res.Status == csvjson.EscapedQuote {
		r.Doubt = ErrEscapedQuote
	}

	return nil
}

// isPadded reports whether a row has a space after its separators, apart from empty and quoted fields.
func (r *layoutReader) isPadded(row []byte) (padded bool) {
	inQuotes := false
	for i, b := range row[:max(len(row)-1, 0)] {
		if b == r.quote {
			inQuotes = !inQuotes
		}

		if b != r.separator || inQuotes {
			continue
		}

		switch row[i+1] {
		case r.separator, r.quote, '\r', r.delimiter[0]:
		case ' ':
			padded = true
		default:
			return false
		}
	}

	return padded
}

// trimNames drops the spaces around names without quotes. Unless all cells are trimmed, names that
// differ only in their spaces stay as they are.
func (r *layoutReader) trimNames(trimming *csvjson.Scanner, header []byte, names []string, trimsCells bool) []string {
	trimmed, res := trimming.Fields(header, true)
	if res.Status != csvjson.Record || res.N != len(header) || len(trimmed) != len(names) && !trimsCells {
		return names
	}

	uses, hasQuotes := map[string]int{}, slices.Contains(header, r.quote)
	for i := range trimmed {
		if !hasQuotes {
			trimmed[i] = strings.TrimSpace(trimmed[i]) // also no-break spaces
		}

		uses[trimmed[i]]++
	}

	for i, name := range trimmed {
		if uses[name] > 1 && name != "" && !trimsCells {
			trimmed[i] = names[i]
		}
	}

	return trimmed
}

// checkHeader sets Doubt if the first row doesn't seem to be the header.
func (r *layoutReader) checkHeader(header []byte, rows []sampleRow) {
	if zeros := bytes.Count(header, []byte{0}); zeros > 1 && 3*zeros >= len(header) {
		r.Doubt = errors.New("the header contains NUL bytes, as UTF-16 without a byte order mark does (set encoding: utf-16le or utf-16be)")
		return
	}

	offset, names := r.findLaterHeader(rows)
	if offset == 0 {
		r.noteUnits(rows)
		return
	}

	if r.cfg.SkipRows != nil && r.cfg.rowsToSkip() == 0 {
		return // the user says that it is the header; a doubt about the separator stays
	}

	lines := 0
	for at := len(r.text) - len(bytes.TrimPrefix(r.text, BOM)); at < offset; lines++ {
		at += max(r.lineSize(r.text[at:]), 1)
	}

	skip := lines
	if _, size, _ := DeclaredSeparator(bytes.TrimPrefix(r.text, BOM)); size > 0 {
		skip--
	}

	r.Doubt = fmt.Errorf("this looks like a title or a comment, and line %d like the header: %.80q (set csv.skip_rows: %d, or 0 if the first line is the header)",
		lines+1, strings.Join(names, ", "), skip)
}
