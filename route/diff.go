package route

import (
	"fmt"
	"slices"
	"strings"
)

// Difference is a setting that two versions of a route don't share. Its values are masked, so they
// are equal if only a secret has changed.
type Difference struct {
	// Path is the place of the setting, such as output.sqlx.table.
	Path string `json:"path"`
	// Old and New are YAML. One is empty if the setting was added or removed.
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
}

// Diff compares two routes as they were written. It lists the removed settings first. old is nil for a new route.
// If middlewares have become steps, that is one difference, and their items are compared in the order in which they run.
func Diff(old, next *Spec) (differences []Difference) {
	if old != nil && next != nil && old.source != nil && next.source != nil {
		old = &Spec{source: old.source.alignLists(next.source, "", &differences)}
	}

	before, after := old.leaves(), next.leaves()
	oldLeaves, isKept := map[string]leaf{}, map[string]bool{}
	for _, l := range after {
		isKept[l.path] = true
	}

	for _, l := range before {
		if oldLeaves[l.path] = l; !isKept[l.path] {
			differences = append(differences, Difference{Path: l.path, Old: l.masked})
		}
	}

	for _, l := range after {
		if was := oldLeaves[l.path]; was.plain != l.plain {
			differences = append(differences, Difference{Path: l.path, Old: was.masked, New: l.masked})
		}
	}

	return differences
}

// alignLists returns a copy of n whose endpoints have the same key for their lists as those of next. It
// adds each changed key to renamed.
func (n *node) alignLists(next *node, path string, renamed *[]Difference) *node {
	out := *n
	out.entries, out.items = slices.Clone(n.entries), slices.Clone(n.items)
	for i := range min(len(n.items), len(next.items)) {
		out.items[i] = n.items[i].alignLists(next.items[i], fmt.Sprintf("%s[%d]", path, i), renamed)
	}

	for i, e := range n.entries {
		if list := next.findList(); e.value.isStepList && list != nil && list.key != e.key {
			*renamed = append(*renamed, Difference{Path: path, Old: e.key, New: list.key})
			e = e.listedAs(list.key)
		}

		if other := next.findEntry(e.key); other != nil {
			e.value = e.value.alignLists(other.value, joinPath(path, e.key), renamed)
		}

		out.entries[i] = e
	}

	return &out
}

// leaf is a value without settings inside, or one that is secret as a whole.
type leaf struct{ path, plain, masked string }

func (s *Spec) leaves() []leaf {
	if s == nil || s.source == nil {
		return nil
	}

	return s.source.appendLeaves(nil, "", "")
}

// appendLeaves appends the values in n. key is that of the nearest mapping.
func (n *node) appendLeaves(leaves []leaf, path, key string) []leaf {
	if n.secret || len(n.entries)+len(n.items) == 0 {
		emit := func(mask bool) string {
			e := emitter{mask: mask, quotes: literalQuotes[key]}
			e.writeNode(n, 1)
			return strings.TrimSpace(e.b.String())
		}

		return append(leaves, leaf{path, emit(false), emit(true)})
	}

	for _, e := range n.entries {
		name := e.key
		if strings.ContainsAny(name, `.["`) {
			name = fmt.Sprintf("%q", name)
		}

		leaves = e.value.appendLeaves(leaves, joinPath(path, name), e.key)
	}

	for i, item := range n.items {
		leaves = item.appendLeaves(leaves, fmt.Sprintf("%s[%d]", path, i), key)
	}

	return leaves
}
