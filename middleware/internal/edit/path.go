package edit

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/jsontext"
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

var (
	// segmentPattern matches .name, [0], [*], [] or ["name"].
	segmentPattern = regexp.MustCompile(`(?s)^(?:\.((?:\\.|[^\\.\[])+)|\[(\d*|\*)\]|\["([^"]*)"\])`)
	escapePattern  = regexp.MustCompile(`(?s)\\(.)`)
)

// parsePath reads a path such as items.0.sku. Other texts, such as "Price [EUR]" and "No. of items",
// are one name.
func parsePath(text string) (parsed path) {
	rest := text
	switch {
	case strings.HasPrefix(text, "$."), strings.HasPrefix(text, "$["):
		rest = text[1:]
	case !strings.HasPrefix(text, "["):
		rest = "." + text
	}

	for rest != "" {
		match := segmentPattern.FindStringSubmatch(rest)
		switch {
		case match == nil, strings.HasPrefix(rest, ". "):
			return path{named(text)}
		case match[0] == ".*", match[0] == "[*]", match[0] == "[]":
			parsed = append(parsed, segment{isAny: true, index: -1})
		default:
			parsed = append(parsed, named(escapePattern.ReplaceAllString(match[1], "$1")+match[2]+match[3]))
		}

		rest = rest[len(match[0]):]
	}

	return parsed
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
}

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
	}

	return root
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
func (s *selection) touches(name string) bool { return s.any != nil || s.byName[name] != nil }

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
