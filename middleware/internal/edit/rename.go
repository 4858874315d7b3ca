package edit

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

type renameConfig struct {
	Names route.Ordered `yaml:"names" min:"1" short:"true" secret:"false" doc:"The new path of each field."`
	inPlace

	// Rule k of root selects the field of renames[k], and rule len(renames)+k a field that is in its way.
	root    *selection
	renames []renaming
}

type renaming struct {
	field  int // in Names
	from   path
	to     target
	isMove bool // into another object
	// isFallback marks the reading for records that lack the first one. The new name may then be in any spelling too.
	isFallback bool
}

func (*renameConfig) Summary() string {
	return "Renames or moves fields, for example `rename: {mail: email, address.zip: zip}`. Both sides are whole paths. " +
		"All fields change at once, so two can swap their names. If a new name is taken, the record is bad." + seeGuide
}

func (c *renameConfig) Validate() error {
	var targets []string
	c.root, c.renames = newSelection(), nil

	for field, entry := range c.Names {
		text, _ := entry.Value.(string)
		if text == "" {
			return &route.ConfigError{Field: entry.Key, Msg: "needs the new name as a string", Hint: "rename: {old: new}"}
		}

		from, to := parsePath(entry.Key), newTarget(text)
		isMove := !slices.Equal(from.parent(), to.nested.parent())
		if from.last().isAny || to.nested.last().isAny || isMove && (from.hasAny() || to.nested.hasAny()) {
			return &route.ConfigError{Field: entry.Key, Msg: "with *, only the last name may change", Hint: "rename: {items.*.old: items.*.new}"}
		}

		targets, c.renames = append(targets, text), append(c.renames, renaming{field, from, to, isMove, false})
		if len(from) > 1 { // see selectFields
			if !isMove {
				to.nested = to.flat
			}

			c.renames = append(c.renames, renaming{field, path{named(entry.Key)}, to, len(to.nested) > 1, false})
		}

		if to = newTarget(text); otherPath(text) != nil {
			to.nested = otherPath(text)
		}

		if from = otherPath(entry.Key); from != nil {
			c.renames = append(c.renames, renaming{field, from, to, !slices.Equal(from.parent(), to.nested.parent()), true})
		}
	}

	for k, rename := range c.renames {
		c.addRule(rename, rename.from, k)
	}

	for k, rename := range c.renames {
		if !rename.isMove {
			c.addRule(rename, rename.to.nested, len(c.renames)+k)
		}
	}

	return cmp.Or(checkFields(keysOf(c.Names)), checkFields(targets))
}

func (c *renameConfig) addRule(rename renaming, p path, rule int) {
	if rename.isFallback {
		c.root.addFallback(c.Names[rename.field].Key, p, rule)
	} else {
		c.root.add(p, rule)
	}
}

// Remarks implements route.Remarker.
func (c *renameConfig) Remarks(route.Side) (remarks []string) {
	for _, entry := range c.Names {
		if otherPath(entry.Key) == nil {
			remarks = append(remarks, fieldpath.Remarks(fieldpath.Edit, fmt.Sprint(entry.Value))...)
		}
	}

	return append(remarks, fieldpath.PatternRemarks(false, keysOf(c.Names)...)...)
}

// TraceKey implements route.KeyTracer.
func (c *renameConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	from := []route.KeyPart{part}
	for _, rename := range c.renames {
		if rename.to.mayChange(part) {
			from = append(from, route.KeyPart{Namespace: "payload", Name: rename.from[0].name})
		}
	}

	return from, true
}

// mayChange reports whether writing the target may change a part of an output's key.
func (t *target) mayChange(part route.KeyPart) bool {
	return part.Namespace == "payload" && (part.Name == "" || t.touches(part.Name) || changes.SameName(t.nested[0].name, part.Name))
}

func (c *renameConfig) open(w worker) connectors.Middleware {
	n := &renamer{path: w.stage.path, renames: c.renames, names: keysOf(c.Names), moved: make([][]byte, len(c.renames)), parents: make([]int64, 2*len(c.renames))}
	n.walker = walker{root: c.root, visitor: n}

	return newEditor(w, n, n.names, onWarn)
}

type renamer struct {
	walker
	putter  putter
	path    *route.ChangePath
	renames []renaming
	names   []string
	moved   [][]byte // by rename
	parents []int64  // where each rule has last matched
}

func (n *renamer) apply(dst []byte, r *record) ([]byte, error) {
	clear(n.moved)
	n.putter.gauge = &r.gauge

	out, err := n.walker.apply(dst, r)
	for k, value := range n.moved {
		if value == nil && err == nil && n.mustClear(&n.renames[k], r, out[len(dst):]) {
			value = null
		}

		if value != nil && err == nil {
			out, err = n.putter.put(out, len(dst), &n.renames[k].to, value)
		}
	}

	return out, err
}

func (n *renamer) reach() reach {
	if slices.ContainsFunc(n.renames, func(rename renaming) bool { return rename.isMove }) {
		return needsText
	}

	return n.walker.reach()
}

// mustClear reports whether an update's JSON column lacks a field that becomes a column of its own.
// Without a null, the output would keep that column's old value.
func (n *renamer) mustClear(rename *renaming, r *record, result []byte) bool {
	return n.path != nil && !r.found[rename.field] && len(rename.from) > 1 && len(rename.to.nested) == 1 &&
		r.plan.source.Rest == nil && changes.OpOf(n.path, r.batch, r.index) == message.OpUpdate &&
		memberOf(r.payload, rename.from[0].name) != nil && memberOf(result, rename.to.nested[0].name) == nil
}

func (n *renamer) visit(dst []byte, r *record, m match) ([]byte, outcome, error) {
	k := m.rule % len(n.renames)
	rename := &n.renames[k]
	if n.parents[m.rule] = m.parent; n.parents[k] == n.parents[len(n.renames)+k] {
		return dst, written, jsonfield.Error(rename.to.text, errExists.Error())
	}

	if m.rule != k {
		return dst, skipped, nil
	}

	r.found[rename.field] = true
	quote := bytes.IndexByte(dst[m.head:], '"')
	switch {
	case quote < 0, rename.isMove && m.isInList:
		return dst, written, jsonfield.Error(rename.to.text, "can't be moved out of a list (write the whole new path, or use split or set)")
	case rename.isMove:
		n.moved[k] = m.value
		return dst, removed, nil
	}

	dst = append(append(dst[:m.head+quote], rename.to.nested.last().quoted...), ':')

	return append(dst, m.value...), written, nil
}

func (n *renamer) describe(l *layout) {
	l.columns = columnWalker{visit: n.visitColumn, keepsTypes: true}.walk(l.columns, n.root)
	for _, rename := range n.renames {
		if !rename.isMove || l.source.Index(rename.from[0].name) < 0 || rename.isFallback && l.source.Index(n.names[rename.field]) >= 0 {
			continue
		}

		moved := l.sourceColumn(rename.from)
		if moved == nil {
			l.noteRead(rename.from[0].name)
		}

		l.put(&rename.to, moved)
	}

	l.dropRepeatedNames()
}

// dropRepeatedNames removes columns with the same name. Only rows that lack one of them pass, and their type could be either.
func (l *layout) dropRepeatedNames() {
	count := map[string]int{}
	for _, c := range l.columns {
		count[c.Name]++
	}

	l.columns = slices.DeleteFunc(l.columns, func(c column) bool { return count[c.Name] > 1 })
}

func (n *renamer) visitColumn(c *column, rule int) outcome {
	switch {
	case rule >= len(n.renames):
		return skipped
	case n.renames[rule].isMove:
		return removed
	}

	c.Name = n.renames[rule].to.nested.last().name

	return written
}

func (n *renamer) nameAfter(name string) (string, bool) {
	if s := n.root.member(name); s != nil && s.rule != noRule && s.rule < len(n.renames) {
		return n.renames[s.rule].to.nested[0].name, !n.renames[s.rule].isMove
	}

	return name, !n.root.touches(name)
}
