package records

import (
	"bytes"
	"fmt"
	"io"
	"math"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// checkJSONStart looks at the first block of a text that is read in lines. If a file named .json
// doesn't fit them, it is refused. Any other text may be meant as lines, and gets a warning.
func (l *lineRecords) checkJSONStart(head []byte, whole bool) error {
	if l.position.Record > 0 || l.isValue || l.isStrict || l.warnedOfStart || string(l.delimiter) != "\n" {
		return nil
	}

	if l.isPipe && bytes.HasPrefix(bytes.TrimSpace(head), []byte(`{"`)) { // it has no name that says JSON
		l.filtersBlank = l.filtersBlank || l.input.Config.HasBlankLines() && l.input.Spec.HasOnlyTypedOutputs()
	}

	name, extension := l.input.Config.ContentFormat().Name(), compress.ContentExtension(l.plainPath())
	isJSON := extension == ".json" && name != format.Raw
	isJSONLines := fileconfig.HasJSONExtension(l.plainPath()) && extension != ".json" && bytes.IndexAny(bytes.TrimSpace(head), "[{") == 0
	doubt := format.CheckJSONStart(head, isJSON && name == format.Auto || isJSONLines, whole)
	switch {
	case doubt == nil:
	case isJSON:
		return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("%s:1: %w", l.file.Name(), doubt)}
	default:
		l.warnedOfStart = true
		l.logSurprise(fmt.Sprintf("%s:1: %v", l.file.Name(), doubt))
	}

	return nil
}

// noteBackup tells the user that a backup is read without its keys.
func (l *lineRecords) noteBackup(head []byte) {
	if l.position.Record > 0 || !l.envelope || l.isFaithful {
		return
	}

	if line, _, _ := bytes.Cut(head, l.delimiter); bytes.Contains(line, []byte(backup.Mark)) {
		l.noteOnce("this is a backup, whose keys, times and properties are left out (to keep them, set faithful_copy: true, or use copy --faithful)")
	}
}

// checkLastLine warns about a last line without a line end that is only a part of a JSON object.
func (l *lineRecords) checkLastLine(line []byte) {
	if !l.isValue && !l.isStrict && !l.isFaithful && !l.warnedOfStart && format.IsCutOffJSON(line) {
		l.logSurprise(l.file.Name() + ": the last line is not valid JSON, so the text may be cut off (format: strict_json refuses such lines)")
	}
}

// isObjectOfColumns reports whether JSON is like {"id":{"0":7},"name":{"0":"Ann"}}, which pandas writes by default.
func isObjectOfColumns(payload []byte) bool {
	var firstRow []byte
	count := 0
	for columns, ok := jsontext.NewMembers(payload); ok && columns.Next(); count++ {
		rows, isObject := jsontext.NewMembers(columns.Value)
		if !isObject || !rows.Next() || count > 0 && !bytes.Equal(rows.Name, firstRow) {
			return false
		}

		firstRow = rows.Name
	}

	return count > 1 || string(firstRow) == "0"
}

// valueLine returns the line of the file for an offset in its JSON values. It returns 0 for pipes, and
// for compressed or encrypted files.
func (r *Reader) valueLine(offset int64) int64 {
	if compression, _ := r.input.Config.CompressionOf(r.file.Name()); r.isPipe || r.input.keys != nil || compression != compress.None {
		return 0
	}

	if r.valueLines == nil {
		from := r.file
		if object, ok := from.(*objectBytes); ok {
			from = object.newDownload() // the stream reads elsewhere at the same time
		}

		r.valueLines = format.NewValueLines(r.input.Config.ContentFormat(), io.NewSectionReader(from, 0, math.MaxInt64))
	}

	return r.valueLines.Line(offset)
}

// logSurprise warns the user, even if the log is off.
func (r *Reader) logSurprise(what string) {
	if r.claim.Log != nil {
		r.claim.Log.Warn(what, logging.Surprise)
	}
}
