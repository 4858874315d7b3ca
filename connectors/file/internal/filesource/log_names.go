package filesource

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// rotatedName is a way to take the name of a file for one that a rotation has made. For example,
// app-2027-01-01.log.gz is the log app.log with the label -2027-01-01 and the packing .gz.
type rotatedName struct {
	file                 string
	stem, label, ext     string // the log is stem + ext
	packing              string
	isTemporary, isPlain bool
	// shape is what the names of one log have in common. It is "" for a number after the whole name,
	// as in app.log.1. Such a name is a rotated one without further evidence.
	shape string
}

var (
	// rotatedSuffix is what rotation adds to a name, such as .1, -20261217 or .2026-12-17.gz.
	rotatedSuffix = regexp.MustCompile(`[-._]\d[-._:\d]*(\.gz|\.zst|\.lz4)?$`)
	leadingDate   = regexp.MustCompile(`^[-._](19|20)\d\d[-._]?[01]\d`)

	packings = []string{".gz", ".zst", ".lz4"}
	// foreignPackings can't be read, so such files only show that there was a rotation.
	foreignPackings = []string{".zip", ".xz", ".bz2"}
)

const (
	digits     = "0123456789"
	separators = "-._"
	// rotatedEndings has the characters with which a rotatedSuffix can end.
	rotatedEndings = digits + separators + ":zt"
)

// logName returns the name that a file with a rotatedSuffix had while it was live, or "".
func logName(name string) string {
	// A listing may have thousands of other names, and the expression is slow.
	if name == "" || !strings.ContainsRune(rotatedEndings, rune(name[len(name)-1])) {
		return ""
	}

	if at := rotatedSuffix.FindStringIndex(name); at != nil {
		return name[:at[0]]
	}

	return ""
}

// parseRotated returns each way to take the name for a rotated one. app-1.2.log may come from app.log or from app-1.log.
func parseRotated(file string) (names []rotatedName) {
	name := rotatedName{file: file}
	rest, isTemporary := strings.CutSuffix(file, ".tmp")
	if ext := filepath.Ext(rest); slices.Contains(packings, ext) || slices.Contains(foreignPackings, ext) {
		name.packing, rest = ext, strings.TrimSuffix(rest, ext)
	}

	name.isTemporary, name.isPlain = isTemporary, name.packing == ""
	if ext := filepath.Ext(rest); len(ext) > 1 && !strings.Contains(digits, ext[1:2]) && logName(rest) == "" {
		if name.ext, rest = ext, strings.TrimSuffix(rest, ext); isTemporary {
			name.ext = strings.TrimRight(ext, digits) // Logback adds a number
		}
	}

	for at := max(len(strings.TrimRight(rest, digits+separators+":T")), 1); at < len(rest)-1; at++ {
		if !strings.Contains(separators, rest[at:at+1]) || !strings.Contains(digits, rest[at+1:at+2]) {
			continue
		}

		name.stem, name.label, name.shape = rest[:at], rest[at:], ""
		if name.ext != "" || logName(rest) != name.stem {
			name.shape = shapeOf(name.label) + name.ext
		}

		if names = append(names, name); name.hasDate() && len(logName(rest)) <= at {
			break
		}
	}

	return names
}

// shapeOf replaces each number of a label. Long ones keep their length, so that a port isn't taken for an index.
func shapeOf(label string) (shape string) {
	for label != "" {
		rest := strings.TrimLeft(label[1:], digits)
		shape += label[:1] + "#"
		if length := len(label) - len(rest) - 1; length > 3 {
			shape += strconv.Itoa(length)
		}

		label = rest
	}

	return shape
}

func (n rotatedName) log() string { return n.stem + n.ext }

func (n rotatedName) hasDate() bool { return leadingDate.MatchString(n.label) }

func (n rotatedName) isForeign() bool { return slices.Contains(foreignPackings, n.packing) }

// splitIndex splits off a small number that ends the label and isn't part of its date. A logger may
// shift such numbers at each rotation. index is -1 if there is none.
func (n rotatedName) splitIndex() (before string, index int) {
	before = strings.TrimRight(n.label, digits)
	index, err := strconv.Atoi(n.label[len(before):])
	if err != nil || len(n.label)-len(before) > 2 || len(before) > 1 && len(before) < len("-20270101-") {
		return n.label, -1
	}

	return before, index
}

// compareLabels orders labels of one shape by their numbers.
func compareLabels(a, b string) int {
	split := func(label string) []string {
		return strings.FieldsFunc(label, func(r rune) bool { return r < '0' || r > '9' })
	}

	return slices.CompareFunc(split(a), split(b), func(a, b string) int {
		if len(a) != len(b) {
			return len(a) - len(b)
		}

		return strings.Compare(a, b)
	})
}
