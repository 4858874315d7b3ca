package tabular

import (
	"maps"

	"github.com/mqbridge/mqb/message"
)

// Survey finds the schema of records without writing them. Encoders that begin with its State never have to
// widen for these records. It is not safe for concurrent use.
type Survey struct {
	encoder       *Encoder
	table         *message.Table // of the last record
	hasManyTables bool
	hasRefusals   bool
	// settled has the paths of the fields with a settled kind, in the merged partitions that had refusals.
	settled map[string]bool
}

// NewSurvey returns a survey without records.
func NewSurvey(settings Settings) (*Survey, error) {
	encoder, err := NewEncoder(nil, settings, nil)
	return &Survey{encoder: encoder, settled: map[string]bool{}}, err
}

// Add adds the next messages of a partition.
func (s *Survey) Add(batch *message.Batch) {
	for i := range batch.Len() {
		table := batch.Row(i).Table
		s.addTable(table)
		if s.encoder.accept(batch.Payload(i), table) != nil {
			s.hasRefusals = true
		}
	}
}

func (s *Survey) addTable(table *message.Table) {
	if table != nil && table != s.table {
		s.hasManyTables = s.hasManyTables || s.table != nil && nameOf(table) != nameOf(s.table)
		s.table = table
	}
}

// HasManyTables reports whether the records were from tables with different names.
func (s *Survey) HasManyTables() bool { return s.hasManyTables }

// IsSettled reports whether the columns are fixed, and their types are given or declared. The rest of
// the same file then needs no survey.
func (s *Survey) IsSettled() bool {
	root := s.encoder.current.root
	if s.table == nil || s.table.System == "" && !isCell(s.table.Rest) || len(root.children) == 0 {
		return false
	}

	for _, inner := range root.descendants() {
		if inner.isOpen() && (!inner.shape.has(fromTable) || inner.shape.has(openPrecision)) {
			return false
		}
	}

	return true
}

// HasSettledKinds reports whether a field refuses values of another kind than its first, as in JSON.
func (s *Survey) HasSettledKinds() bool { return len(s.settledPaths()) > 0 }

func (s *Survey) settledPaths() map[string]bool {
	paths := map[string]bool{}
	for path, inner := range s.encoder.current.root.descendants() {
		if inner.isOpen() && inner.shape.kinds() != 0 && !inner.shape.has(fromTable|fromCell) {
			paths[path] = true
		}
	}

	return paths
}

// Merge adds the survey of another partition, with the same settings.
func (s *Survey) Merge(other *Survey) {
	s.hasManyTables = s.hasManyTables || other.hasManyTables
	s.addTable(other.table)
	if other.hasRefusals {
		maps.Copy(s.settled, other.settledPaths())
	}

	if root := s.encoder.current.root; root.count()-1 <= maxFields {
		s.encoder.current = newSchema(merged(root, other.encoder.current.root), s.encoder.settings)
	}
}

// State returns the schema for NewEncoder, or nil if it is empty or too large. It is also nil if one partition
// could make another's bad records good. A repeated copy would then not recognize its parts, and double their records.
func (s *Survey) State() []byte {
	root := s.encoder.current.root
	if len(root.children) == 0 || !isWithinLimits(root) {
		return nil
	}

	stillSettled := s.settledPaths()
	for path := range s.settled {
		if !stillSettled[path] {
			return nil
		}
	}

	return marshalState(root)
}

// merged returns a field that takes the values of both.
func merged(a, b *field) *field {
	both := a.clone()
	both.merge(b)

	return both
}

func (f *field) merge(other *field) {
	if f.isOpen() {
		joined := f.shape.join(other.shape)
		if _, isMixed := joined.column(); isMixed {
			joined.traits |= fromTable // as if a source had changed the type, so no kind of value is refused
		}

		f.setShape(joined)
	}

	for i, child := range other.children {
		switch at, ok := f.indexes[child.name]; {
		case f.nesting() != other.nesting():
		case f.nesting() != kindStruct:
			f.children[i].merge(child)
		case ok:
			f.children[at].merge(child)
		default:
			f.addMember(child.clone())
		}
	}

	if f.hasDataAsKeys() {
		f.becomeJSON()
	}
}
