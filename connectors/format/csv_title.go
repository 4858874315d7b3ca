package format

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/format/csvjson"
)

// sampleRows is how many rows with text the search for a header looks at.
const sampleRows = 30

// sampleRow is a row with text near the beginning of a file.
type sampleRow struct {
	offset int
	cells  []string // without the spaces around them
	filled int      // cells with text
	width  int      // cells up to the last one with text
}

// findLaterHeader returns the offset and the names of a later row that is more likely to be the header
// than the first one. If there is none, it returns 0.
func (r *layoutReader) findLaterHeader(rows []sampleRow) (offset int, names []string) {
	if len(rows) > 0 && rows[0].offset > r.Start && rows[0].filled > 1 && len(r.cfg.Columns) == 0 {
		return rows[0].offset, rows[0].cells // the first row has only empty cells in quotes
	}

	if at := laterHeader(rows, false); at > 0 {
		return rows[at].offset, rows[at].cells
	}

	// A title doesn't show which separator the table has.
	if len(rows) < 2 || len(rows[0].cells) > 1 && len(rows[0].cells) == len(rows[1].cells) {
		return 0, nil
	}

	for _, separator := range []byte(candidateSeparators) {
		rows = r.sample(separator)
		if at := laterHeader(rows, true); at > 0 {
			return rows[at].offset, rows[at].cells
		}
	}

	return 0, nil
}

// noteUnits tells the user about a first record with gaps and short words above columns of numbers.
func (r *layoutReader) noteUnits(rows []sampleRow) {
	if len(rows) < 4 {
		return
	}

	first, isValue := rows[1], func(cell string) bool { return isNumeric(cell) || len(cell) > len("mmol/l") }
	if first.filled < rows[2].filled && !slices.ContainsFunc(first.cells, isValue) && first.hasNumbersIn(rows[2:]) {
		r.Notes = append(r.Notes, "the row below the header looks like units, but is read as a record (remove it, or use csv.skip_rows with csv.header: false)")
	}
}

// totalRow matches the object of a row whose first cell announces totals.
var totalRow = regexp.MustCompile(`^\{"[^"]*":"(?i:(grand )?totals?|sum|summe|gesamt|totale|totaal):?",`)

// IsTotalRow reports whether the object of a record looks like the totals below a table.
func IsTotalRow(object []byte) bool { return totalRow.Match(object) }

// sample returns the first rows with text, as far as they are known.
func (r *layoutReader) sample(separator byte) (rows []sampleRow) {
	scanner, err := r.newScanner(separator, csvjson.Options{})
	for at := r.Start; err == nil && at < len(r.text) && len(rows) < sampleRows && at-r.Start < chunkBytes; {
		cells, res := scanner.Fields(r.text[at:], r.final)
		if res.Status != csvjson.Record {
			break
		}

		row := sampleRow{offset: at, cells: cells}
		for i := range cells {
			if cells[i] = strings.TrimSpace(cells[i]); cells[i] != "" {
				row.filled, row.width = row.filled+1, i+1
			}
		}

		if at += res.N; row.filled > 0 {
			rows = append(rows, row)
		}
	}

	return rows
}

// laterHeader returns the index of a row of names with only titles and comments above it, or 0. With
// isGuess, the separator may be wrong, so the rows below must confirm it.
func laterHeader(rows []sampleRow, isGuess bool) int {
	if len(rows) < 2 || rows[0].lacksOnlyFirstName() {
		return 0
	}

	isTitle := rows[0].width == 1
	above := 0 // the most cells with text in a row above
	for i, row := range rows {
		if i > 0 && row.filled > above && row.hasOnlyNames() && !row.isComment() {
			below := rows[i+1:]
			switch {
			case !row.fits(below):
			case row.hasNumbersIn(below):
				return i
			case isGuess:
				if isTitle && row.filled > 2 && len(below) > 0 {
					return i
				}
			case row.filled > 1 && (isTitle && (i == 1 || len(below) > 0) || row.filled > 2*above && above > 0):
				return i
			}
		}

		if !row.isComment() {
			above = max(above, row.filled)
		}
	}

	return 0
}

// lacksOnlyFirstName reports whether a row is like the header of a data frame with an index.
func (r sampleRow) lacksOnlyFirstName() bool {
	return r.cells[0] == "" && r.filled == len(r.cells)-1
}

// isComment reports whether a row begins like a comment. A # alone is a common name of a column.
func (r sampleRow) isComment() bool {
	return len(r.cells[0]) > 1 && r.cells[0][0] == '#' || strings.HasPrefix(r.cells[0], "//")
}

// hasOnlyNames reports whether the cells are different words. Years may follow the first one.
func (r sampleRow) hasOnlyNames() bool {
	seen := make(map[string]bool, r.width)
	for i, cell := range r.cells[:r.width] {
		isYear := i > 0 && len(cell) == 4 && (cell[:2] == "19" || cell[:2] == "20")
		if cell == "" && i > 0 || seen[cell] || isNumeric(cell) && !isYear {
			return false
		}

		seen[cell] = true
	}

	return true
}

// fits reports whether most rows below have the shape that they would have under this header.
func (r sampleRow) fits(below []sampleRow) bool {
	fitting := 0
	for _, row := range below {
		if row.width <= r.width && len(row.cells) >= r.width {
			fitting++
		}
	}

	return 2*fitting >= len(below)
}

// hasNumbersIn reports whether this row has a word above a column that is mostly numbers or dates.
func (r sampleRow) hasNumbersIn(below []sampleRow) bool {
	numbers := make([]int, r.width)
	for _, row := range below {
		for i, cell := range row.cells[:min(len(row.cells), r.width)] {
			if isNumeric(cell) && r.cells[i] != "" && !isNumeric(r.cells[i]) {
				numbers[i]++
			}
		}
	}

	return 2*slices.Max(numbers) > len(below)
}

// isNumeric reports whether a cell looks like a number, a date or a time.
func isNumeric(cell string) bool {
	return strings.ContainsAny(cell, "0123456789") && strings.Trim(cell, "0123456789+-.,:/ TZ") == ""
}
