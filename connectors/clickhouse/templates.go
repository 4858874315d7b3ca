package clickhouse

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// column is a column with its value.
type column struct {
	name   string
	value  *route.Template
	field  string // the top-level field that is the whole value, or ""
	member int    // of field in sink.memberNames, or -1
	isLSN  bool   // the whole value is postgres.lsn
}

func (s *sink) compileColumns() error {
	for _, name := range slices.Sorted(maps.Keys(s.config.Columns)) {
		value, err := route.CompileTemplate(s.config.Columns[name])
		if err != nil {
			return connectors.Permanent(s.wrapError("columns."+name, err), "")
		}

		compiled := column{name: name, value: value, member: -1}
		switch namespace, selector, _ := value.Single(); namespace {
		case "payload":
			if token := &value.Tokens()[0]; token.IsTopLevel() {
				compiled.field = token.FirstMember()
			}
		case "metadata":
			compiled.isLSN = selector == "postgres.lsn" || selector == route.SourcePrefix+"postgres_lsn"
			s.keepsOperation = s.keepsOperation || strings.HasSuffix(selector, ".operation") || selector == s.config.Operation
		}

		if compiled.field != "" && len(value.Tokens()[0].Members()) == 1 {
			if !slices.Contains(s.memberNames, compiled.field) {
				s.memberNames = append(s.memberNames, compiled.field)
			}

			compiled.member = slices.Index(s.memberNames, compiled.field)
		}

		s.columns = append(s.columns, compiled)
	}

	return nil
}

// templateRoute says where a column of the setting is in the target, and its field in the row's table (or -1).
type templateRoute struct{ column, source int }

func (e *rowEncoder) routeTemplates() {
	e.members = make([][]byte, len(e.writer.memberNames))
	for _, template := range e.writer.columns {
		to := templateRoute{source: -1}
		to.column, _ = e.target.finder.Find(template.name)
		if _, _, isSingle := template.value.Single(); isSingle && e.table != nil {
			to.source = template.value.Tokens()[0].ColumnIn(e.table)
		}

		e.templates = append(e.templates, to)
	}
}

// findTemplates finds the values of the setting columns.
func (e *rowEncoder) findTemplates(batch *message.Batch, i int) error {
	if len(e.templates) == 0 {
		e.routeTemplates()
	}

	e.text = e.text[:0]
	hasMembers := len(e.members) > 0 && e.findMembers(batch.Payload(i))
	for n, to := range e.templates {
		template := &e.writer.columns[n]
		if !hasMembers || template.member < 0 {
			if err := e.renderTemplate(batch, i, template, to); err != nil {
				return err
			}
		} else if raw := e.members[template.member]; raw != nil && raw[0] != 'n' { // for a token, null is missing
			e.found[to.column] = field{raw: raw, source: to.source}
		}
	}

	return nil
}

// findMembers finds the top-level fields of all columns in one pass, where each token would need its own.
// It returns false for payloads that only the tokens understand.
func (e *rowEncoder) findMembers(payload []byte) bool {
	if !e.splitPayload(payload) {
		return false
	}

	clear(e.members)
	for i := range e.layout {
		if to := &e.layout[i]; to.member >= 0 {
			e.members[to.member] = to.value
		}
	}

	return true
}

func (e *rowEncoder) renderTemplate(batch *message.Batch, i int, template *column, to templateRoute) error {
	value, ok := template.value.Value(batch, i, e.writer.identity)
	if !ok || template.isLSN && e.target.columns[to.column].Type == message.TypeInt && e.findLSN(batch, i, to.column, value.Str) {
		return nil
	}

	start := len(e.text)
	switch {
	case value.Raw != "":
		e.text = append(e.text, value.Raw...)
	case !utf8.ValidString(value.Str):
		return fmt.Errorf("the value of column %q is not UTF-8", template.name)
	default:
		e.text = jsontext.AppendString(e.text, []byte(value.Str))
	}

	if !jsontext.Valid(e.text[start:]) {
		return fmt.Errorf("the value of column %q is not valid JSON", template.name)
	}

	e.found[to.column] = field{raw: e.text[start:], source: to.source}
	return nil
}
