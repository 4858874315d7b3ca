package edit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// path leads from the top of a payload to some of its values.
type path []segment

// segment selects members of an object, or elements of a list.
type segment struct {
	name   string
	quoted string // name as a JSON string
	index  int    // -1 unless name is a number
	isAny  bool
}

func named(name string) segment {
	s := segment{name: name, quoted: string(jsontext.AppendString(nil, []byte(name))), index: -1}
	if number, err := strconv.ParseUint(name, 10, 31); err == nil {
		s.index = int(number)
	}

	return s
}

// parsePath returns the first reading of a path such as items.0.sku.
func parsePath(text string) path {
	read, _ := fieldpath.Edit(text)
	return pathOf(read)
}

// otherPath returns the reading of a text such as /items/0/sku for records that lack the first one, or nil.
func otherPath(text string) path {
	if other := pathOf(fieldpath.Common(text)); !slices.Equal(other, parsePath(text)) {
		return other
	}

	return nil
}

func pathOf(read fieldpath.Path) (p path) {
	for _, step := range read {
		if step.IsAny {
			p = append(p, segment{isAny: true, index: -1})
		} else {
			p = append(p, named(step.Name))
		}
	}

	return p
}

func (p path) last() segment { return p[len(p)-1] }
func (p path) parent() path  { return p[:len(p)-1] }
func (p path) hasAny() bool  { return slices.ContainsFunc(p, func(s segment) bool { return s.isAny }) }

// checkFields refuses empty fields, and fields of which one contains another.
func checkFields(fields []string) error {
	if len(fields) == 0 || slices.Contains(fields, "") {
		return errors.New("needs the name of a field, such as email or user.email")
	}

	var paths []path
	for _, field := range fields {
		next := parsePath(field)
		for i, earlier := range paths {
			if n := min(len(next), len(earlier)); slices.Equal(next[:n], earlier[:n]) {
				return fmt.Errorf("the fields %s and %s overlap (remove one, or use two steps)", fields[i], field)
			}
		}

		paths = append(paths, next)
	}

	return nil
}

// selection is a tree of the paths of a step. Each path ends in the number of its rule.
type selection struct {
	rule    int // noRule if no path ends here
	byName  map[string]*selection
	byIndex map[int]*selection
	any     *selection
	// inList has the names that aren't numbers. In a list, they apply to each element.
	inList *selection
	// fallbacks and anywhere are those of a root.
	fallbacks []fallback
	anywhere  searchedNames
}

// fallback has a path for the records in which the selection unless finds nothing.
type fallback struct{ unless, then *selection }

const noRule = -1

func newSelection() *selection {
	return &selection{rule: noRule, byName: map[string]*selection{}, byIndex: map[int]*selection{}}
}

// selectFields numbers the rules like the fields. The text of a path also selects a top-level field with
// exactly that name, since the columns of CSV files and flat logs often have dots.
func selectFields(fields []string) *selection {
	root := newSelection()
	for rule, field := range fields {
		root.add(parsePath(field), rule)
	}

	for rule, field := range fields {
		root.add(path{named(field)}, rule)
		if other := otherPath(field); other != nil {
			root.addFallback(field, other, rule)
		}
	}

	return root
}

// addFallback adds a path that applies if a record lacks the first reading of field.
func (s *selection) addFallback(field string, p path, rule int) {
	added := fallback{unless: newSelection(), then: newSelection()}
	added.unless.add(parsePath(field), rule)
	added.unless.add(path{named(field)}, rule)
	added.then.add(p, rule)
	s.fallbacks = append(s.fallbacks, added)
}

// appendRoots appends a root, and its fallbacks that apply to a payload.
func (s *selection) appendRoots(dst []*selection, payload []byte) []*selection {
	dst = append(dst, s)
	for _, other := range s.fallbacks {
		if !other.unless.occursIn(payload, 0) {
			dst = append(dst, other.then)
		}
	}

	return dst
}

// add adds a path, unless it already has a rule.
func (s *selection) add(p path, rule int) {
	for _, next := range p {
		s = s.child(next)
	}

	if s.rule == noRule {
		s.rule = rule
	}
}

func (s *selection) child(at segment) *selection {
	if at.isAny {
		if s.any == nil {
			s.any = newSelection()
		}

		return s.any
	}

	if known := s.byName[at.name]; known != nil {
		return known
	}

	child := newSelection()
	s.byName[at.name] = child
	if at.index >= 0 {
		s.byIndex[at.index] = child
		return child
	}

	if s.inList == nil {
		s.inList = newSelection()
		s.inList.inList = s.inList
	}

	s.inList.byName[at.name] = child

	return child
}

// touches reports whether a path begins with a top-level field.
func (s *selection) touches(name string) bool {
	return s.any != nil || s.member(name) != nil || s.anywhere[name] != nil
}

// member returns the selection that a root or one of its fallbacks has for a top-level field, or nil.
func (s *selection) member(name string) *selection {
	found := s.byName[name]
	for _, other := range s.fallbacks {
		found = cmp.Or(found, other.then.byName[name])
	}

	return found
}

// appendMember appends the selections for a member of an object. Names come before wildcards.
func appendMember(dst, parents []*selection, name string) []*selection {
	for _, parent := range parents {
		dst = appendPresent(appendPresent(dst, parent.byName[name]), parent.any)
	}

	return dst
}

// appendElement appends the selections for an element of a list.
func appendElement(dst, parents []*selection, index int) []*selection {
	for _, parent := range parents {
		dst = appendPresent(appendPresent(appendPresent(dst, parent.byIndex[index]), parent.any), parent.inList)
	}

	return dst
}

func appendPresent(dst []*selection, s *selection) []*selection {
	if s == nil {
		return dst
	}

	return append(dst, s)
}

// ruleOf returns the first rule that ends in one of the selections.
func ruleOf(selections []*selection) int {
	for _, s := range selections {
		if s.rule != noRule {
			return s.rule
		}
	}

	return noRule
}
