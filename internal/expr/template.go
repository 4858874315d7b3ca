package expr

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Template is a text with ${namespace:selector} tokens, compiled once:
//
//	${payload:a.b.0}    a field of a JSON payload; a number indexes an array
//	${metadata:key}     a metadata value
//	${message:id}       the business id (metadata mqb.id), else the one that mqb makes
//	${message:key}      the key, which may have any bytes
//	${message:time}     the time that the input knows, in milliseconds since 1970
//	${message:before}   the known values of a change's old row; ${message:before.a} is one of them
//	${message:after}    the new row of a change
//	${message:payload}  the whole payload, which needn't be JSON
//	${env:NAME}         a variable of this process, read when the template is compiled
//	${gen:uuid}         a generated value, only with CompileBody
//
// "| raw" before the brace puts a value into a JSON body without escapes, and "| base64" encodes
// it. $${ is the text ${. An unknown namespace stays as it is written.
// A Template is immutable and safe for concurrent use.
type Template struct {
	parts  []templatePart
	tokens []Token

	counters int64 // number of ${gen:counter} tokens
	isRandom bool
	usesEnv  bool
}

// templatePart is a literal, or the token at index token.
type templatePart struct {
	text  string
	token int // -1: literal
}

// RenderOptions say how a template is rendered.
type RenderOptions struct {
	// JSON: the template is a JSON body, so values are escaped as the inside a JSON string unless their token says raw.
	JSON bool
	// ShortNumbers writes 1.50 as 1.5, like mq-bridge. Keys and ids keep the text of their numbers.
	ShortNumbers bool
	// Identity is used for messages without an id.
	Identity message.Identity
}

// CompileTemplate compiles a template whose result depends only on the message.
func CompileTemplate(s string) (*Template, error) { return CompileTemplateEnv(s, osEnv) }

// CompileTemplateEnv is CompileTemplate with the environment of ${env:NAME}.
func CompileTemplateEnv(s string, env LookupEnv) (*Template, error) {
	t, err := compileTemplate(s, env, false)
	if err == nil && t.HasGenerated() {
		return nil, errors.New("template: ${gen:…} is only for static and lookup, because this value must stay the same when a record is read again (use ${message:id} or a field)")
	}

	return t, err
}

// CompileBody compiles the template of a request or a reply. It may have generated values. As in
// mq-bridge, a token that is never closed is text, and one without a name is empty.
func CompileBody(s string) (*Template, error) { return compileTemplate(s, osEnv, true) }

func compileTemplate(s string, env LookupEnv, isBody bool) (*Template, error) {
	t := &Template{}
	quoted := false
	literal := func(text string) {
		quoted = endsInString(text, quoted)
		if n := len(t.parts); n > 0 && t.parts[n-1].token < 0 {
			t.parts[n-1].text += text
		} else if text != "" {
			t.parts = append(t.parts, templatePart{text: text, token: -1})
		}
	}
	for {
		i := strings.Index(s, "${")
		if i < 0 {
			literal(s)
			return t, nil
		}

		if i > 0 && s[i-1] == '$' {
			literal(s[:i] + "{")
			s = s[i+2:]
			continue
		}

		end := strings.IndexByte(s[i:], '}')
		if end < 0 {
			if inner, _, _ := strings.Cut(s[i+2:], ":"); IsNamespace(inner) && !isBody {
				return nil, fmt.Errorf("template: %s is never closed", s[i:])
			}

			literal(s)
			return t, nil
		}

		end += i
		literal(s[:i])
		token, err := t.compileToken(s[i+2:end], env)
		switch {
		case errors.Is(err, errNotToken):
			literal(s[i : end+1])
		case errors.Is(err, errEmptyName) && isBody:
		case err != nil:
			return nil, fmt.Errorf("template: %w", err)
		case token.Namespace == "env":
			text, _ := token.appendText(nil, nil, 0, RenderOptions{})
			literal(string(text))
			t.usesEnv = true
		default:
			token.quoted = quoted
			t.parts = append(t.parts, templatePart{token: len(t.tokens)})
			t.tokens = append(t.tokens, token)
		}

		s = s[end+1:]
	}
}

// endsInString reports whether a part of a JSON body ends inside a string. inside says
// whether it begins in one.
func endsInString(text string, inside bool) bool {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			inside = !inside
		case '\\':
			i++
		}
	}

	return inside
}

// CompilePath compiles a path in the payload, such as $.items[0].qty or customer.name.
// $ is the whole payload.
func CompilePath(path string) (*Template, error) {
	read, err := compileReadings(strings.TrimSpace(path), fieldpath.Mapping)
	if err != nil {
		return nil, fmt.Errorf("path %s: %w", path, err)
	}

	token := Token{Namespace: "payload", Selector: read.path.String(), readings: read}

	return &Template{parts: []templatePart{{token: 0}}, tokens: []Token{token}}, nil
}

// Tokens are the template's tokens in order; env tokens are text by now.
func (t *Template) Tokens() []Token { return t.tokens }

// HasGenerated reports whether the template has a ${gen:…} token.
func (t *Template) HasGenerated() bool { return t.counters > 0 || t.isRandom }

// IsRandom reports whether the result changes when it is rendered again for the same record.
func (t *Template) IsRandom() bool { return t.isRandom }

// Varies reports whether the result may differ for the same message, because it depends on chance,
// the clock or a variable of the node.
func (t *Template) Varies() bool { return t.isRandom || t.usesEnv }

// Single returns the token of a template with exactly one token and no text. Its value
// can keep its type.
func (t *Template) Single() (ns, selector string, ok bool) {
	if len(t.parts) != 1 || len(t.tokens) != 1 || t.tokens[0].Base64 {
		return "", "", false
	}

	return t.tokens[0].Namespace, t.tokens[0].Selector, true
}

// Append renders the template for message i of b. If a value is missing, ok is false
// and the rest is still rendered.
func (t *Template) Append(dst []byte, b *message.Batch, i int, o RenderOptions) (out []byte, ok bool) {
	ok = true
	for _, p := range t.parts {
		if p.token < 0 {
			dst = append(dst, p.text...)
			continue
		}

		var found bool
		dst, found = t.tokens[p.token].appendText(dst, b, i, o)
		ok = ok && found
	}

	return dst, ok
}

// AppendEach is Append for a text in which values must be checked or escaped. After each value it calls
// visit, with the text so far and the index at which the value begins. visit returns the text to go on
// with. A missing value is an error.
func (t *Template) AppendEach(dst []byte, b *message.Batch, i int, o RenderOptions, visit func(token *Token, text []byte, from int) ([]byte, error)) ([]byte, error) {
	for _, p := range t.parts {
		if p.token < 0 {
			dst = append(dst, p.text...)
			continue
		}

		token := &t.tokens[p.token]
		text, ok := token.appendText(dst, b, i, o)
		if !ok && token.Namespace == "payload" {
			return nil, jsontext.HintAtParse(fmt.Errorf("%s is missing or NULL", token), b.Payload(i))
		} else if !ok {
			return nil, fmt.Errorf("%s is missing or NULL", token)
		}

		var err error
		if dst, err = visit(token, text, len(dst)); err != nil {
			return nil, err
		}
	}

	return dst, nil
}

// Head returns the text before the first token.
func (t *Template) Head() string {
	if len(t.parts) == 0 {
		return ""
	}

	return t.parts[0].text
}

// AppendGenerated renders the template for a record that has no message yet. The tokens of a message
// are empty.
func (t *Template) AppendGenerated(dst []byte, record int64) []byte {
	for _, p := range t.parts {
		if p.token < 0 {
			dst = append(dst, p.text...)
		} else if generate := t.tokens[p.token].generate; generate != nil {
			dst = generate(dst, record)
		}
	}

	return dst
}

// Value returns the typed value of a Single template, and the text of other templates.
func (t *Template) Value(b *message.Batch, i int, identity message.Identity) (v gjson.Result, ok bool) {
	if _, _, single := t.Single(); single {
		return t.tokens[0].Value(b, i, identity)
	}

	text, ok := t.Append(nil, b, i, RenderOptions{Identity: identity})
	return gjson.Result{Type: gjson.String, Str: string(text)}, ok
}
