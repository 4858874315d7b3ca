package records

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

const (
	// maxSurvey is how much text is searched for a decimal comma before a cell such as 1.250 is delivered.
	maxSurvey = 256 << 20

	decimalHint = " (set csv.decimal_comma: true or csv.decimal_point: true)"
)

// decimalCheck finds out whether 1.250 may mean 1250 in a csv file whose decimal sign isn't set.
type decimalCheck struct {
	columnMarks
	sawAmbiguous bool
	surveyedTo   int64
	doubtedFor   []string // the list fields of the reader's table
}

// checkDecimals changes r.table if a batch needs it. It ends the check once the answer is known. A file is always
// judged from its first record, so that a resumed run gets the same answer.
func (r *Reader) checkDecimals(b *message.Batch, isFirst bool) error {
	check := r.decimals
	if check == nil || r.position.Offset <= check.surveyedTo {
		return nil
	}

	wasDelivered, isAmbiguous := check.sawAmbiguous, hasAmbiguousPoint(b.Arena)
	switch isWatching := wasDelivered || r.isPipe; {
	case isAmbiguous && (isFirst || isWatching), isWatching && hasCommaBeforeDigit(b.Arena):
		check.observe(b, b.Len())
	case isFirst:
		check.observe(b, sampleRecords)
	}

	check.sawAmbiguous = wasDelivered || isAmbiguous
	if sawAll := isFirst && r.position.AtEnd; isAmbiguous && !wasDelivered && !r.isPipe && !check.hasPoints && !sawAll {
		if err := r.surveyDecimals(); err != nil {
			return err
		}

		if r.position.Offset > check.surveyedTo {
			check.observe(b, b.Len())
		}
	}

	r.judgeDecimals(wasDelivered)
	return nil
}

// judgeDecimals acts on what was observed. wasDelivered means that an earlier batch had a cell such as 1.250.
func (r *Reader) judgeDecimals(wasDelivered bool) {
	check := r.decimals
	switch found := check.summary(); {
	case check.hasPoints:
		r.decimals = nil
	case !check.sawAmbiguous, found&ambiguousPoint == 0:
	case found&decimalComma != 0:
		r.doubtPoints(wasDelivered)
	case check.separator == ';', found&(numberPair|digitPair) != 0:
		r.noteOnce("as a number, a cell such as 1.250 is read as 1.25" + decimalHint)
	}
}

// doubtPoints makes cells such as 1.250 ambiguous. While all commas may belong to lists, the check continues.
func (r *Reader) doubtPoints(wasDelivered bool) {
	switch fields := r.decimals.listFields(); {
	case fields == nil:
		r.table, r.decimals = r.input.ambiguousTable, nil
		r.logAssumption("the file has decimal commas, so cells such as 1.250 are not read as numbers" + decimalHint)
	case slices.Equal(fields, r.decimals.doubtedFor):
		return
	default:
		r.table, r.decimals.doubtedFor = r.input.withAmbiguousPoint(fields), fields
		r.logAssumption("the file has lists or decimal commas in " + strings.Join(fields, ", ") +
			", so 1.250 is read as 1.25 only if a table takes these as text" + decimalHint)
	}

	if wasDelivered {
		r.logSurprise(r.file.Name() + ": decimal commas begin late, so earlier cells such as 1.250 may have become 1.25 (read it again with csv.decimal_comma: true)")
	}
}

// withAmbiguousPoint returns the table for files in which the check has found decimal commas.
func (s *Input) withAmbiguousPoint(listFields []string) *message.Table {
	return &message.Table{Rest: colconv.WithAmbiguousPoint(*s.table.Rest, listFields)}
}

// surveyDecimals reads the file from its beginning with a second reader. Faults of the content are left to the first.
func (r *Reader) surveyDecimals() error {
	file := r.file
	object, isObject := file.(*objectBytes)
	if isObject {
		file = object.newDownload()
		defer file.Close()
	}

	// It holds one batch at a time. That must not wait for the memory of the batch that r holds.
	claim := connectors.Claim{
		Spec: cmp.Or(r.claim.Spec, r.input.Spec), Budget: message.NewBudget(message.DefaultBudget),
		Reject: func(context.Context, connectors.BadRecord) error { return nil },
	}
	survey := r.input.configureReader(file, r.path, claim, Position{})
	survey.isObject, survey.exitOnEmpty, survey.ahead.notBefore = true, r.exitOnEmpty, math.MaxInt64
	survey.decimals, survey.folders, survey.batchSize = nil, textFolders{}, 1024
	if err := survey.openContent(); err != nil {
		return err
	}

	defer survey.content.Close()
	defer survey.life.End()

	check := r.decimals
	check.columnMarks = columnMarks{separator: check.separator}
	for check.surveyedTo < maxSurvey && !check.hasPoints {
		b, err := survey.Read(r.life)
		if err != nil {
			break
		}

		check.observe(b, b.Len())
		check.surveyedTo = survey.position.Offset
		b.Release()
	}

	if isObject {
		return file.(*objectBytes).failure()
	}

	return r.life.Err()
}
