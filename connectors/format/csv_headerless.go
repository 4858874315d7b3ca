package format

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
)

// sparkPart matches the names that Spark gives its files. By default, they have no header.
var sparkPart = regexp.MustCompile(`^part-\d{5,}-.*[-.]c\d{3}\.`)

var yearCell = regexp.MustCompile(`^(19|20)\d\d$`)

var errNoHeader = errors.New("the first row may be a record, and not the names of the columns " +
	"(set csv.header: false and csv.columns, or csv.skip_rows: 0 if it is the header)")

// MissingHeader returns an error if the header of the file with this name may be its first record. Without
// isClear, that is only worth a note: columns may have names such as 2026.
func (l CSVLayout) MissingHeader(fileName string) (isClear bool, doubt error) {
	if len(l.firstRows) == 0 {
		return false, nil
	}

	first := l.firstRows[0]
	isSuspect := sparkPart.MatchString(fileName) && !first.hasNumbersIn(l.firstRows[1:])
	switch {
	case isSuspect && (slices.Contains(first.cells, "") || isNumeric(first.cells[0]) && !first.countsUp() && !first.hasYears()):
		return true, errNoHeader
	case isSuspect, slices.ContainsFunc(first.cells, isNumeric):
		return false, errNoHeader
	}

	return false, nil
}

// hasYears reports whether the row begins with two years, as the header of a pivot table may.
func (r sampleRow) hasYears() bool {
	return len(r.cells) > 1 && yearCell.MatchString(r.cells[0]) && yearCell.MatchString(r.cells[1])
}

// countsUp reports whether the cells are like 0, 1, 2, which pandas uses for columns without names.
func (r sampleRow) countsUp() bool {
	start, _ := strconv.Atoi(r.cells[0])
	for i, cell := range r.cells {
		if cell != strconv.Itoa(start+i) {
			return false
		}
	}

	return true
}
