package cascade

import (
	"bytes"
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// In the source, 'abc' may refer to 'ABC'. A target without that collation has to be told each spelling. Finding them
// takes a scan, so a destination remembers if the texts of a column can have only one, as lower-case UUIDs do.

// alphabet has a bit for each kind of characters in some values.
type alphabet uint8

const (
	hasLower alphabet = 1 << iota
	hasUpper
	hasFinalSpace
	// hasOther is for all but printable ASCII.
	hasOther
)

const (
	// comparedRows is how many spellings the source compares at a time.
	comparedRows = 500
	// manyScans of one table cause a warning.
	manyScans = 20
)

// alphabetOf takes JSON.
func alphabetOf(value []byte) (found alphabet) {
	for _, char := range value {
		switch {
		case 'a' <= char && char <= 'z':
			found |= hasLower
		case 'A' <= char && char <= 'Z':
			found |= hasUpper
		case char == '\\' || char > '~':
			found |= hasOther
		}
	}

	if bytes.HasSuffix(value, []byte(` "`)) {
		found |= hasFinalSpace
	}

	return found
}

// isAmbiguous reports whether two different texts of this alphabet may be equal.
func (a alphabet) isAmbiguous(folding db.Folding) bool {
	return folding == db.FoldsAnything || folding >= db.FoldsSpaces && a&hasFinalSpace != 0 ||
		folding >= db.FoldsCase && (a&hasOther != 0 || a&hasLower != 0 && a&hasUpper != 0)
}

// NoteTexts takes each row that is written.
func (t *Table) NoteTexts(row db.Row) {
	for name := range t.alphabets {
		if i := t.version().Find(name); 0 <= i && i < len(row) {
			t.alphabets[name] |= alphabetOf(row[i])
		}
	}
}

// addSpellings adds the other spellings of a step's values that its table has.
func (p *planner) addSpellings(ctx context.Context, step *Step) error {
	folding, err := p.findAmbiguity(ctx, step)
	if err != nil || folding == db.FoldsNothing {
		return err
	}

	reader, err := p.newColumnReader(ctx, step, step.Columns)
	if err != nil {
		return err
	}

	search := newSpellingSearch(p.applier.Source.(db.Cascader), step, reader.source, folding)
	if err := p.applier.Session.Scan(ctx, reader.target, nil, nil, reader.translating(func(row db.Row) error { return search.add(ctx, row) })); err != nil {
		return err
	}

	if step.to.scans++; step.to.scans == manyScans {
		p.applier.Log.Warn("each cascade scans a table, since the target doesn't compare its texts as the source does", "table", step.to.stored.Name.String(), "key", step.Name)
	}

	if step.to.alphabets == nil {
		step.to.alphabets = map[string]alphabet{}
	}

	for i, column := range reader.source.Columns {
		step.to.alphabets[column.Name] = search.alphabets[i]
	}

	return search.askSource(ctx)
}

// findAmbiguity returns the widest folding of the columns in which the target might miss a spelling.
func (p *planner) findAmbiguity(ctx context.Context, step *Step) (widest db.Folding, err error) {
	version := step.to.version()
	for n, i := range step.columns {
		column := &version.Columns[i]
		folding := p.applier.Source.(db.Cascader).FoldingOf(column)
		if folding == db.FoldsNothing {
			continue
		}

		existing, err := p.describeTarget(ctx, step.to)
		if err != nil {
			return 0, err
		}

		at := existing.Find(column.Name)
		if at >= 0 && existing.System == version.System && existing.Columns[at].Details == column.Details {
			continue
		}

		used, isKnown := step.to.alphabets[column.Name]
		for values := range slices.Chunk(step.values, len(step.columns)) {
			used |= alphabetOf(values[n])
		}

		if !isKnown || used.isAmbiguous(folding) {
			widest = max(widest, folding)
		}
	}

	return widest, nil
}

// spellingSearch looks at the columns of a step in all rows. The source decides about those that may be equal to its values.
type spellingSearch struct {
	source  db.Cascader
	step    *Step
	table   *db.Table
	folding db.Folding

	wanted []db.Row
	// outlines has the outline of each wanted row. lacksOutline means that one has none.
	outlines     map[string]bool
	lacksOutline bool
	// isTaken has the values of the step and of the candidates.
	isTaken    map[string]bool
	candidates []db.Row
	alphabets  []alphabet
	text       []byte
}

func newSpellingSearch(source db.Cascader, step *Step, table *db.Table, folding db.Folding) *spellingSearch {
	s := &spellingSearch{
		source: source, step: step, table: table, folding: folding,
		outlines: map[string]bool{}, isTaken: map[string]bool{}, alphabets: make([]alphabet, len(table.Columns)),
	}
	for row := range slices.Chunk(step.values, len(step.columns)) {
		outline, ok := s.outline(row)
		s.outlines[string(outline)], s.lacksOutline = true, s.lacksOutline || !ok
		s.wanted, s.isTaken[string(appendJoined(nil, row))] = append(s.wanted, row), true
	}

	return s
}

// outline returns the same text for all rows that may be equal, if that can be told here. It is valid until the next call.
func (s *spellingSearch) outline(row db.Row) (_ []byte, ok bool) {
	s.text = s.text[:0]
	for i, value := range row {
		if s.table.Columns[i].Type == message.TypeText && (alphabetOf(value) & hasOther).isAmbiguous(s.folding) {
			return nil, false
		}

		for _, char := range bytes.TrimRight(value, ` "`) {
			s.text = append(s.text, char|('a'-'A'))
		}
	}

	return s.text, true
}

func (s *spellingSearch) add(ctx context.Context, row db.Row) error {
	for i, value := range row {
		s.alphabets[i] |= alphabetOf(value)
	}

	if outline, ok := s.outline(row); ok && !s.lacksOutline && !s.outlines[string(outline)] || slices.ContainsFunc(row, isNull) {
		return nil
	}

	if s.text = appendJoined(s.text[:0], row); s.isTaken[string(s.text)] {
		return nil
	}

	s.isTaken[string(s.text)], s.candidates = true, append(s.candidates, lists.Map(row, bytes.Clone))
	if len(s.candidates) < comparedRows {
		return nil
	}

	return s.askSource(ctx)
}

// askSource adds the equal candidates to the step, and forgets the others.
func (s *spellingSearch) askSource(ctx context.Context) error {
	if len(s.candidates) == 0 {
		return nil
	}

	for _, row := range s.candidates {
		delete(s.isTaken, string(appendJoined(s.text[:0], row)))
	}

	for wanted := range slices.Chunk(s.wanted, comparedRows) {
		equal, err := s.source.KeepEqual(ctx, s.table, s.candidates, wanted)
		if err != nil {
			return err
		}

		for _, row := range equal {
			s.step.values, s.isTaken[string(appendJoined(s.text[:0], row))] = append(s.step.values, row...), true
		}
	}

	s.candidates = nil
	return nil
}
