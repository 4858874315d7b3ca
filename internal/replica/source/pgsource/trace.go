package pgsource

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// logged is db.Table.Logged.
type logged struct {
	*capture.SentTable
	// transaction is the first that has used the description.
	transaction uint32
	// leaf is the partition of a change, if the server has described one just before it.
	leaf *capture.SentTable
}

// trace implements db.Trace.
type trace struct {
	source       *source
	version      *db.Table
	base, latest postgres.Storage
	// adopted has the new partitions with rows, until the log shows a change that explains their oldest one.
	adopted map[uint32]adoption
	enums   []loggedEnum
}

// loggedEnum is a column in the log, with the labels that are known to mean the same today.
type loggedEnum struct {
	column  int
	isArray bool
	labels  map[string]bool
}

const partitionAttached = "a partition with rows was attached"

// Trace implements db.Surveyor.
func (s *source) Trace(base *db.Table) db.Trace {
	storage := postgres.StorageOf(base)
	return &trace{source: s, version: base, base: storage, latest: storage, adopted: map[uint32]adoption{}}
}

func (t *trace) Advance(ctx context.Context, present *db.Table) (isAltered bool, doubt string, err error) {
	was, is := t.latest, t.latest
	if present.Storage != t.version.Storage {
		is, doubt = postgres.StorageOf(present), t.source.Rewritten(t.version, present)
	}

	switch {
	case doubt != "":
		return false, doubt, nil
	case is.Published == 0 || is.PublishesUpdates != is.LogsUpdates:
		return false, "it was altered while it joined the publication", nil
	case was.LastNumber == 0 && was.Columns != is.Columns:
		return false, "it was altered since an earlier release of mqb had described it", nil
	case was.LastNumber == 0:
		t.base, was.LastNumber = is, is.LastNumber
	}

	if doubt, err := t.checkAdopted(ctx, &was, &is); doubt != "" || err != nil {
		return false, doubt, err
	}

	isAltered = was.Columns != is.Columns || was.Indexes != is.Indexes || !maps.Equal(was.Attached, is.Attached) ||
		t.version.Name != present.Name || !db.HasSameColumns(t.version, present)
	t.version, t.latest = present, is
	return isAltered, "", nil
}

func (t *trace) checkAdopted(ctx context.Context, was, is *postgres.Storage) (doubt string, err error) {
	for _, oid := range is.Adopted {
		if _, isKnown := was.Files[oid]; isKnown {
			continue
		}

		found, err := t.source.readAdoption(ctx, oid)
		if err != nil || found.HasOlderRows {
			return partitionAttached, err
		}

		if found.HasRows {
			t.adopted[oid] = found
		}
	}

	return "", nil
}

func (t *trace) Settle() (doubt string) {
	if t.base = t.latest; len(t.adopted) > 0 {
		return partitionAttached
	}

	return ""
}

// precedes compares the ids of transactions, which wrap around.
func precedes(a, b uint32) bool { return int32(a-b) < 0 }

func (t *trace) Match(table *db.Table) (numbers []int, doubt string) {
	sent, names := table.Logged.(*logged), t.Names(table)
	numbers, ok := align(findCandidates(&t.base, &t.latest), names)
	if !ok {
		return nil, "columns were both dropped and added, and the log doesn't say which of them a change has"
	}

	for i, column := range sent.Columns {
		was, is := t.base.Find(numbers[i]), t.latest.Find(numbers[i])
		switch {
		case is == nil && (was == nil || was.Type != column.DataType || was.Labels != nil):
			numbers[i] = 0
		case is != nil && !hasText(is, column.DataType) && !hasText(was, column.DataType):
			return nil, "column " + is.Name + " had another type for a while"
		}
	}

	if !t.hasKey(sent.SentTable, names, numbers) || sent.leaf != nil && !t.hasKey(sent.leaf, names, numbers) {
		return nil, "it had another key for a while"
	}

	t.findEnums(sent, numbers)
	return numbers, t.checkLeaf(sent)
}

// hasText reports whether a type spells its values as a column does.
func hasText(column *postgres.StoredColumn, oid uint32) bool {
	isText := func(oid uint32) bool { return oid == pgtype.TextOID || oid == pgtype.VarcharOID }
	return column != nil && (column.Type == oid || isText(column.Type) && isText(oid))
}

// hasKey reports whether the key of the latest version has identified the rows of a description.
func (t *trace) hasKey(sent *capture.SentTable, names []string, numbers []int) bool {
	var marked []int
	for _, column := range sent.Columns {
		if at := slices.Index(names, column.Name); column.Flags&1 != 0 && sent.ReplicaIdentity != 'f' && at >= 0 {
			marked = append(marked, numbers[at])
		}
	}

	if len(marked) == 0 || !t.latest.LogsUpdates {
		return t.base.KeyIndex == t.latest.KeyIndex
	}

	key := lists.Map(t.version.Key, func(column int) int { return t.version.Columns[column].Number })
	slices.Sort(key)
	slices.Sort(marked)
	return slices.Equal(key, marked)
}

func (t *trace) checkLeaf(sent *logged) (doubt string) {
	if sent.leaf == nil {
		return ""
	}

	// Nothing says which bounds it had at this change.
	oid := sent.leaf.RelationID
	if _, isThere := t.latest.Files[oid]; !isThere {
		return partitionDropped + " before the sync had read its changes"
	}

	// A row can have a later id than the attacher and still be older, for example the id of a savepoint. So the log must
	// show the writer of the first row.
	if found, ok := t.adopted[oid]; ok && found.Oldest == sent.transaction {
		delete(t.adopted, oid)
	}

	return ""
}

// findEnums prepares Check. Rewritten notices a new name for a label of the base. A label that came later may have
// been renamed after its use, and two of them may have swapped their names.
func (t *trace) findEnums(sent *logged, numbers []int) {
	t.enums = t.enums[:0]
	for _, column := range t.version.Columns {
		labels, at := db.LabelsOf(&column.Column), slices.Index(numbers, column.Number)
		if len(labels) == 0 || at < 0 {
			continue
		}

		enum, was := loggedEnum{column: at, isArray: column.Element != nil, labels: map[string]bool{}}, t.base.Find(column.Number)
		var recent []string
		for label, writer := range t.latest.Find(column.Number).Labels {
			if enum.labels[label] = was != nil && was.Labels[label] == writer || precedes(writer, sent.transaction); !enum.labels[label] {
				recent = append(recent, label)
			}
		}

		if len(recent) == 1 {
			enum.labels[recent[0]] = true
		}

		if !enum.isArray || len(recent) > 0 {
			t.enums = append(t.enums, enum)
		}
	}
}

func (t *trace) Check(row db.Row) (doubt string) {
	for i := 0; i < len(t.enums) && len(row) > 0; i++ {
		if value := row[t.enums[i].column]; value != nil && !db.IsUnchanged(value) && !t.enums[i].has(value) {
			return "a label of an enum may have been renamed after a change had used it"
		}
	}

	return ""
}

// has may be false for an array whose labels need escapes.
func (e *loggedEnum) has(value []byte) bool {
	if !e.isArray {
		return e.labels[string(value)]
	}

	for element := range bytes.SplitSeq(value, []byte{','}) {
		if element = bytes.Trim(element, "{}"); len(element) > 0 && string(element) != "NULL" && !e.labels[string(bytes.Trim(element, `"`))] {
			return false
		}
	}

	return true
}

// Names implements db.Trace.
func (*trace) Names(table *db.Table) []string {
	return lists.Map(table.Logged.(*logged).Columns, func(column *capture.SentColumn) string { return column.Name })
}
