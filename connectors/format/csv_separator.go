package format

import (
	"bytes"
	"fmt"
	"strings"
)

// DeclaredSeparator reads a first line such as "sep=;", with which Excel declares the separator.
// size is 0 if head doesn't begin with one. unfinished means that more bytes may complete it.
func DeclaredSeparator(head []byte) (sep byte, size int, unfinished bool) {
	const declaration = "sep="
	k := min(len(head), len(declaration))
	if !strings.EqualFold(string(head[:k]), declaration[:k]) {
		return 0, 0, false
	}

	sepAndEnd := head[k:]
	switch {
	case len(sepAndEnd) < 2, sepAndEnd[1] == '\r' && len(sepAndEnd) < 3:
		return 0, 0, true
	case sepAndEnd[1] == '\n':
		return sepAndEnd[0], k + 2, false
	case sepAndEnd[1] == '\r' && sepAndEnd[2] == '\n':
		return sepAndEnd[0], k + 3, false
	case sepAndEnd[1] == '\r':
		return sepAndEnd[0], k + 2, false
	}

	return 0, 0, false
}

// candidateSeparators are the separators that DetectSeparator knows.
const candidateSeparators = ",;\t|"

// quoteTracker tells for each byte of csv whether it is inside a quoted field. Only a quote at the
// beginning of a field opens one. Elsewhere a quote is an error in its record, and must not make
// the rest of the file look quoted.
type quoteTracker struct {
	quote      byte
	separators string // any of them may be the separator
	inside     bool
	unquoted   bool // the field has begun without a quote
	hasEscapes bool // see csvjson.BackslashEscapes
	isEscaped  bool // the next byte
}

func (q *quoteTracker) trackByte(b byte) (inside bool) {
	switch {
	case q.isEscaped, q.hasEscapes && q.inside && b == '\\':
		q.isEscaped = !q.isEscaped
	case b == q.quote && !q.unquoted:
		q.inside = !q.inside // a doubled one closes and opens
	case !q.inside:
		q.unquoted = b != '\n' && strings.IndexByte(q.separators, b) < 0
	}

	return q.inside
}

// DetectSeparator finds the separator in the first two records. It is the one that gives both the
// same number of fields, and the most of them. If there is none, it is the most frequent one in the
// header. ok is false while the two lines are incomplete. final means that they won't grow.
func DetectSeparator(text []byte, quote byte, final bool) (sep byte, ok bool) {
	counts, rows := countBytes(text, quote, false)
	if rows < 2 && !final {
		return 0, false
	}

	return likeliestSeparator(&counts), true
}

// countBytes counts the bytes outside quotes in the first two records. rows says how many are complete.
func countBytes(text []byte, quote byte, hasEscapes bool) (counts [2][256]int, rows int) {
	quotes, isBlank := quoteTracker{quote: quote, separators: candidateSeparators, hasEscapes: hasEscapes}, true
	for _, b := range text {
		switch {
		case quotes.trackByte(b):
			isBlank = false
		case b != '\n':
			counts[rows][b]++
			isBlank = isBlank && (b == '\r' || b == ' ')
		case isBlank:
			counts[rows][' '] = 0
		case rows == 1:
			return counts, 2
		default:
			rows, isBlank = 1, true
		}
	}

	return counts, rows
}

func likeliestSeparator(counts *[2][256]int) byte {
	best, bestFits := candidateSeparators[0], false
	for _, b := range []byte(candidateSeparators) {
		n := counts[0][b]
		if b == '|' && counts[0][best] > 0 && (bestFits || n != counts[1][b]) {
			break // more often, it separates the items of a list
		}

		fits := n > 0 && n == counts[1][b]
		if fits && !bestFits || fits == bestFits && n > counts[0][best] {
			best, bestFits = b, fits
		}
	}

	return best
}

// hasSoftSeparator reports whether the separator is only the default for the file's name, so that the
// text may show another one.
func (r *layoutReader) hasSoftSeparator() bool {
	return r.cfg.Separator == "" || r.cfg.Separator == "," || r.cfg.Separator == "tab" && r.isTSV
}

// chooseSeparator compares the configured separator with the first two rows. It returns false while
// more text may change the result.
func (r *layoutReader) chooseSeparator() (isDecided bool) {
	text := bytes.ReplaceAll(r.rest()[:min(len(r.rest()), maxSniffed)], r.delimiter, []byte("\n"))
	if r.CarriageReturns {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}

	counts, rows := countBytes(text, r.quote, r.hasEscapes())
	configured, isAuto := r.separator, r.separator == AutoSeparator
	if !r.cfg.Header && !isAuto { // the first row is a record, which must not wait for the next one
		counts[1], rows = counts[0], 2*min(rows, 1)
	}

	first, second := &counts[0], &counts[1]
	detected, others := likeliestSeparator(&counts), 0
	for _, b := range []byte(candidateSeparators) {
		if b != configured {
			others += first[b]
		}
	}

	switch {
	case r.isTSV && first['\t'] > 0 && (isAuto || r.hasSoftSeparator()):
		r.separator = '\t'
	case isAuto:
		r.separator = detected
	case others == 0, first[configured]+1 == len(r.cfg.Columns):
		return rows > 0 || r.isSampleFinal()
	case detected == configured, first[detected] == 0, len(r.cfg.Columns) > 0 && first[detected]+1 != len(r.cfg.Columns):
	case !r.hasSoftSeparator():
		if first[configured] == 0 && second[detected] > 0 {
			r.Doubt = fmt.Errorf("fields are separated by %q, not by %q (set csv.separator to that or to auto, or name a single column in csv.columns)", detected, configured)
		}
	case first[configured] == 0 && second[detected] > 0,
		first[configured] != second[configured] && first[detected] == second[detected] && first[detected] >= first[configured]:
		r.separator = detected
	}

	if r.separator != configured && (!isAuto || r.separator != ',') {
		r.Notes = append(r.Notes, fmt.Sprintf("fields are separated by %q (csv.separator sets it)", r.separator))
	}

	if rows < 2 && !r.isSampleFinal() {
		r.Doubt = nil
		return false
	}

	return true
}
