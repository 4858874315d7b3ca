package middleware

import (
	"slices"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// columnTracer follows the columns of rows through a mapping or an expression. A field that is only
// copied keeps its column, also under a new name. Not safe for concurrent use.
type columnTracer struct {
	lineage route.Lineage
	known   map[*message.Table]tracedTable
}

// tracedTable is what a step makes of one table.
type tracedTable struct {
	result *message.Table
	reads  []int // the columns from which values are computed
}

// maxTracedTables bounds the memory of a route whose tables are altered again and again.
const maxTracedTables = 4096

// trace describes message i after the step has made after of before.
func (c *columnTracer) trace(b *message.Batch, i int, before, after []byte) {
	row := b.Row(i)
	traced := c.tableAfter(row.Table)
	if row.HasNotes() {
		if at := slices.IndexFunc(traced.reads, row.IsUnchanged); at >= 0 {
			b.NoteComputedWithout(i, traced.reads[at])
		}
	}

	if c.lineage.IsOpen {
		b.DescribeEdit(i, before, after)
	} else {
		b.SetTable(i, traced.result)
	}
}

func (c *columnTracer) tableAfter(table *message.Table) tracedTable {
	traced, ok := c.known[table]
	if ok {
		return traced
	}

	var fields []message.Field
	for _, field := range c.lineage.Copies {
		// Of two readings of a path, the first that the table has counts.
		if from := table.Index(field.From); from >= 0 && (fields == nil || fields[len(fields)-1].Name != field.Name) {
			fields = append(fields, message.Field{Name: field.Name, From: from})
		}
	}

	for i := range table.Columns {
		if c.lineage.ReadsAll || slices.Contains(c.lineage.Reads, table.Columns[i].Name) {
			traced.reads = append(traced.reads, i)
		}
	}

	if c.known == nil || len(c.known) == maxTracedTables {
		c.known = map[*message.Table]tracedTable{}
	}

	traced.result = table.Project(fields)
	c.known[table] = traced
	return traced
}

// traceColumns describes message i, which has just become result. The results of the steps before the
// last one are still in their buffers.
func (t *transform) traceColumns(b *message.Batch, i int, result []byte) {
	if table := b.Row(i).Table; table == nil || len(table.Columns) == 0 {
		return
	}

	before := b.Payload(i)
	if t.mapping != nil {
		t.mappedColumns.trace(b, i, nil, nil)
		before = t.mapped
	}

	if t.expression != nil {
		after := result
		if t.schema != nil {
			after = t.made
		}

		t.madeColumns.trace(b, i, before, after)
		before = after
	}

	if t.schema != nil {
		b.DescribeEdit(i, before, result)
	}
}

// lineage returns where the fields of the new payload come from.
func (m *mapping) lineage() (lineage route.Lineage) {
	for i := range m.root.members {
		member := &m.root.members[i]
		isExtended := slices.ContainsFunc(m.additions, func(x addition) bool { return len(x.path) > 0 && x.path[0] == member.name })
		if member.value.field >= 0 && member.value.bare && !isExtended {
			token := &member.value.template.Tokens()[0]
			name, _ := token.Member()
			lineage.Copies = append(lineage.Copies, route.FieldCopy{Name: member.name, From: name})
			if member.value.isCopy && token.FirstMember() != name {
				lineage.Copies = append(lineage.Copies, route.FieldCopy{Name: member.name, From: token.FirstMember()})
			}
		}

		if !member.value.isCopy || isExtended {
			member.value.addReads(&lineage)
		}
	}

	for i := range m.additions {
		m.additions[i].value.addReads(&lineage)
	}

	return lineage
}

// addReads adds the top-level fields that a value is made of.
func (n *mapNode) addReads(lineage *route.Lineage) {
	if n.template != nil {
		for _, token := range n.template.Tokens() {
			switch {
			case token.Namespace == "payload" && token.Selector == "", token.Namespace == "message" && (token.Selector == "payload" || token.Selector == "after"):
				lineage.ReadsAll = true
			case token.Namespace == "payload":
				lineage.Reads = append(lineage.Reads, token.Members()...)
			}
		}
	}

	for i := range n.members {
		n.members[i].value.addReads(lineage)
	}

	for i := range n.items {
		n.items[i].addReads(lineage)
	}
}
