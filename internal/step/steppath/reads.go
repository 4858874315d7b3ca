package steppath

import (
	"reflect"

	"github.com/mqbridge/mqb/route"
)

// ReadNames are what a configuration names. An expression that reads all metadata names no key.
type ReadNames struct {
	// Fields are fields of the payload. "" stands for all of them.
	Fields   []string
	Metadata []string
}

// ReadBy returns the names in a config or an endpoint, with its steps and the outputs inside of it. It leaves out
// those outputs that get other messages: a dlq, and the one for the answers of a request.
func ReadBy(config any) (names ReadNames) {
	names.addValue(reflect.ValueOf(config), false)
	return names
}

// addValue adds a setting. isExpression says whether its texts are expressions or templates.
func (n *ReadNames) addValue(value reflect.Value, isExpression bool) {
	if !value.IsValid() || value.Kind() == reflect.Pointer && value.IsNil() {
		return
	}

	if value.CanInterface() && n.addKnown(value.Interface()) {
		return
	}

	switch value.Kind() {
	case reflect.String:
		n.addText(value.String(), isExpression)
	case reflect.Pointer, reflect.Interface:
		n.addValue(value.Elem(), isExpression)
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, item := range value.Seq2() {
			n.addValue(item, isExpression)
		}
	case reflect.Struct:
		for field, setting := range value.Fields() {
			if field.IsExported() || field.Anonymous {
				n.addValue(setting, field.Tag.Get("template") == "literal")
			}
		}
	default:
	}
}

// addKnown handles the types whose tags don't say enough. It reports whether the value is done.
func (n *ReadNames) addKnown(value any) bool {
	switch value := value.(type) {
	case route.DeadLetterer:
		return true
	case route.Requester:
		n.addValue(reflect.ValueOf(value.Request()), false)
		return true
	case route.OrderedEntry:
		n.addValue(reflect.ValueOf(value.Value), value.Key == "expression")
		if text, ok := value.Value.(string); ok { // expression may also be the name of a field
			n.addText(text, false)
		}

		return true
	case *route.SwitchConfig:
		if len(value.Cases) > 0 {
			n.Metadata = append(n.Metadata, value.MetadataKey)
		}
	}

	return false
}

// addText ignores a text that doesn't compile, since it is in another language, such as a pattern.
func (n *ReadNames) addText(text string, isExpression bool) {
	if isExpression {
		if expression, err := route.CompileExpression(text); err == nil {
			origin := expression.Reads()
			n.Fields, n.Metadata = append(n.Fields, origin.Fields...), append(n.Metadata, origin.Metadata...)

			if origin.ReadsAll {
				n.Fields = append(n.Fields, "")
			}
		}

		return
	}

	template, err := route.CompileBody(text)
	if err != nil {
		return
	}

	for _, token := range template.Tokens() {
		switch token.Namespace {
		case "metadata":
			n.Metadata = append(n.Metadata, token.Selector)
		case "payload":
			n.Fields = append(n.Fields, token.Selector)
		}
	}
}
