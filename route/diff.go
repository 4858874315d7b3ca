package route

import (
	"fmt"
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
func Diff(old, next *Spec) (differences []Difference) {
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
