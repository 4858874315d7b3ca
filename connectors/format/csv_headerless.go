package format

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
)

// sparkPart matches the names that Spark gives its files. By default, they have no header.
var sparkPart = regexp.MustCompile(`^part-\d{5,}-.*[-.]c\d{3}\.`)

var errNoHeader = errors.New("the first row may be a record, and not the names of the columns " +
	"(set csv.header: false and csv.columns, or csv.skip_rows: 0 if it is the header)")

// MissingHeader returns an error if the header of the file with this name may be its first record. Without
// isClear, that is only worth a note: columns may have names such as 2026.
func (l CSVLayout) MissingHeader(fileName string) (isClear bool, doubt error) {
	if len(l.firstRows) == 0 {
		return false, nil
	}

	first, isPart := l.firstRows[0], sparkPart.MatchString(fileName)
	switch {
	case isPart && (slices.Contains(first.cells, "") || isNumeric(first.cells[0]) && !first.countsUp()):
		return true, errNoHeader
	case slices.ContainsFunc(first.cells, isNumeric), isPart && !first.hasNumbersIn(l.firstRows[1:]):
		return false, errNoHeader
	}

	return false, nil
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
