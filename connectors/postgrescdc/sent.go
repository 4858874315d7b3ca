package postgrescdc

import (
	"cmp"
	"context"
	"slices"

	"github.com/mqbridge/mqb/connectors/internal/cdc"
	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
)

// A table, a column or a label may come and go between two looks at the catalog. Only its changes show that.

// sentEnum is a column of a change, with the labels that the catalog had.
type sentEnum struct {
	column int
	labels map[string]uint32
}

// checkSent reports what the pending change has and the catalog lacks.
func (r *reader) checkSent(ctx context.Context, relation *relation) error {
	if relation.isChecked && relation.hasLabels(r.pending.New) {
		return nil
	}

	sent, copied := cmp.Or(relation.leaf, r.pending.Table), r.next.backfill
	if copied != nil && sees(&copied.Views[0], r.transaction.number) {
		return nil // a new copy must get past what has stopped the route
	}

	if r.outdated[sent.RelationID] {
		relation.isChecked, relation.enums = true, nil
		return nil
	}

	if !r.watcher.isDetached(relation.leaf) && r.watcher.matchSent(relation, sent, r.transaction.number) && relation.hasLabels(r.pending.New) {
		relation.isChecked = true
		return nil
	}

	err := r.watcher.watchNow(ctx)
	switch known, exists := r.watcher.outlines[sent.RelationID]; {
	case err != nil:
	case !exists:
		err = r.watcher.reportDropped(sent.Namespace+"."+sent.RelationName, relation.leaf != nil)
	case r.watcher.isDetached(relation.leaf):
		err = r.watcher.reportDetached(known.Name)
	case !r.watcher.matchSent(relation, sent, r.transaction.number):
		err = r.watcher.reportFact(cdc.Altered, known.Name, "has other columns"+unsentRows)
	case !relation.hasLabels(r.pending.New):
		err = r.watcher.reportFact(cdc.Converted, known.Name, "has an enum whose label was renamed"+unsentRows)
	default:
		return nil
	}

	r.outdated[sent.RelationID] = err == nil
	return err
}

// isDetached reports whether the partition of a change, if it has one, was without a root at the last look at the catalog.
func (w *watcher) isDetached(leaf *capture.SentTable) bool {
	return leaf != nil && !w.outlines[leaf.RelationID].IsPartition
}

// matchSent reports whether the last look at the catalog has found the columns of the pending change. It takes their labels from there.
func (w *watcher) matchSent(relation *relation, sent *capture.SentTable, transaction uint32) bool {
	at := slices.IndexFunc(w.members, func(m member) bool { return m.oid == sent.RelationID && m.relation != nil })
	if at < 0 {
		return false
	}

	table := w.members[at].relation
	relation.enums = nil
	for i, column := range relation.columns {
		present := table.Attribute(column.Name)
		if present == nil || present.Type != column.OID || present.Modifier != column.Modifier {
			return false
		}

		// A new column that was altered after the change may have got the name of another one.
		if first, ok := w.firstOutlines[sent.RelationID]; ok && present.Number > first.LastNumber && int32(present.Writer-transaction) > 0 {
			return false
		}

		if relation.description.Columns[i].Labels != nil {
			relation.enums = append(relation.enums, sentEnum{i, table.Types[dial.TypeKey{OID: column.OID, Modifier: column.Modifier}].Labels})
		}
	}

	return true
}

func (t *relation) hasLabels(row db.Row) bool {
	for i := 0; i < len(t.enums) && len(row) > 0; i++ {
		value := row[t.enums[i].column]
		if _, isKnown := t.enums[i].labels[string(value)]; !isKnown && value != nil {
			return false
		}
	}

	return true
}
