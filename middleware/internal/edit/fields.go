package edit

import (
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/route"
)

// FieldList has the keys of all steps that take a list of fields.
type FieldList struct {
	Fields    []string `yaml:"fields" required:"true" min:"1" scalar:"true" short:"true" secret:"false" doc:"The fields, such as email or user.email."`
	OnMissing string   `yaml:"on_missing" default:"warn" enum:"warn|ignore|fail" doc:"If a field is missing. warn: log it once if the first batch lacks it. fail: each record without it is bad."`
	inPlace
}

// FromScalar takes fields with commas between them.
func (c *FieldList) FromScalar(text string) error {
	c.Fields = splitList(text)
	return nil
}

// Validate checks the configuration.
func (c *FieldList) Validate() error { return checkFields(c.Fields) }

// Remarks implements route.Remarker.
func (c *FieldList) Remarks(route.Side) []string { return fieldpath.PatternRemarks(false, c.Fields...) }

// SearchList is the FieldList of the steps that hide or remove fields. They also know $..name.
type SearchList struct{ FieldList }

// Remarks implements route.Remarker.
func (c *SearchList) Remarks(route.Side) []string { return fieldpath.PatternRemarks(true, c.Fields...) }

func (c *SearchList) openConversion(w worker, with conversion) connectors.Middleware {
	return c.openSelection(w, searchFields(c.Fields), with)
}

func splitList(text string) []string { return lists.Map(strings.Split(text, ","), strings.TrimSpace) }

func keysOf(mapping route.Ordered) []string {
	return lists.Map(mapping, func(entry route.OrderedEntry) string { return entry.Key })
}

// inPlace declares a step in which each value depends only on the one that it replaces.
type inPlace struct{}

func (inPlace) capabilities() route.MiddlewareCapabilities { return editCapabilities(true, false) }

// TraceKey implements route.KeyTracer.
func (inPlace) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	return []route.KeyPart{part}, true
}

const seeGuide = " See [Change fields](../../guides/routes.md#change-or-mask-fields)."

const seeSearch = " `$..name` means that name [at any depth](../routes.md#a-name-at-any-depth)." + seeGuide

type dropConfig struct{ SearchList }

func (*dropConfig) Summary() string {
	return "Removes fields, for example `drop: [password, user.ssn]`." + seeSearch
}

func (c *dropConfig) open(w worker) connectors.Middleware {
	return c.openPicker(w, searchFields(c.Fields), false)
}

type keepConfig struct{ FieldList }

func (*keepConfig) Summary() string {
	return "Removes all other fields, for example `keep: [id, user.name]`. The fields stay in the order of the record." + seeGuide
}

func (c *keepConfig) open(w worker) connectors.Middleware {
	return c.openPicker(w, selectFields(c.Fields), true)
}

// picker is the operation of drop and keep.
type picker struct{ walker }

func (c *FieldList) openPicker(w worker, root *selection, keeps bool) connectors.Middleware {
	p := &picker{}
	p.walker = walker{root: root, visitor: p, removesOthers: keeps}

	return newEditor(w, p, c.Fields, c.OnMissing)
}

func (p *picker) visit(dst []byte, r *record, m match) ([]byte, outcome, error) {
	r.found[m.rule] = true
	if p.removesOthers {
		return append(dst, m.value...), written, nil
	}

	r.noteHidden(m.value)

	return dst, removed, nil
}

func (p *picker) describe(l *layout) {
	result := removed
	if p.removesOthers {
		result = written
	}

	columns := columnWalker{visit: func(*column, int) outcome { return result }, removesOthers: p.removesOthers, keepsTypes: true}
	l.columns = columns.walk(l.columns, p.root)
}

func (p *picker) nameAfter(name string) (string, bool) {
	if p.removesOthers {
		selected := p.root.member(name)
		return name, selected != nil && selected.rule != noRule
	}

	return name, !p.root.touches(name)
}
