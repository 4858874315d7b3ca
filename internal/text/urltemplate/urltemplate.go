// Package urltemplate puts the values of a message into the path and the query of a URL. A value stays one
// segment of the path, or one value of the query.
package urltemplate

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// ErrMissing means that a value is missing or empty, so the URL would address something else.
var ErrMissing = errors.New("is missing or empty")

// Compile is route.CompileTemplate or route.CompileBody.
type Compile func(text string) (*route.Template, error)

// Template is a path or a query with tokens. It is safe for concurrent use.
type Template struct {
	parts []part
	// dots counts the segments . and .. that the text of a path has itself.
	dots int
	// needsValues: a value must not be missing, even if its segment has other text.
	needsValues bool
}

// part is a text, or a token.
type part struct {
	text  string
	value *route.Template
	// isRaw: the value is several segments or parameters, and is escaped already.
	isRaw bool
}

// Cut cuts a text around the first of these characters that isn't inside a token. after begins with it.
func Cut(text, characters string) (before, after string) {
	for at := 0; at < len(text); at++ {
		if end := tokenEnd(text, at); end > 0 {
			at = end - 1
		} else if strings.IndexByte(characters, text[at]) >= 0 {
			return text[:at], text[at:]
		}
	}

	return text, ""
}

// tokenEnd returns the index after the ${…} or $${…} that begins at an index, or 0.
func tokenEnd(text string, at int) int {
	if !strings.HasPrefix(text[at:], "${") && !strings.HasPrefix(text[at:], "$${") {
		return 0
	}

	if end := strings.IndexByte(text[at:], '}'); end >= 0 {
		return at + end + 1
	}

	return 0
}

// CompilePath compiles a path. A token at its beginning stands for a path, not for a segment.
func CompilePath(text string, compile Compile) (*Template, error) {
	t, err := compileParts(text, "http_path", AppendLegalPath, compile)
	if err != nil {
		return nil, err
	}

	if len(t.parts) > 0 {
		t.parts[0].isRaw = true
	}

	var sample []byte
	for _, p := range t.parts {
		sample = append(sample, p.text...)
		if p.value != nil {
			sample = append(sample, 'x')
		}
	}

	t.dots = countDots(sample)

	return t, nil
}

// CompileQuery compiles a query, without its "?".
func CompileQuery(text string, compile Compile) (*Template, error) {
	return compileParts(text, "http_query", AppendLegalQuery, compile)
}

// compileParts compiles each token by itself. The metadata rawName comes from the http input, in escaped form.
func compileParts(text, rawName string, appendLegal func(dst, text []byte) []byte, compile Compile) (*Template, error) {
	if _, err := compile(text); err != nil {
		return nil, err
	}

	t := &Template{}
	for text != "" {
		end := tokenEnd(text, 0)
		if end == 0 {
			for end = 1; end < len(text) && tokenEnd(text, end) == 0; {
				end++
			}
		}

		piece, err := compile(text[:end])
		if err != nil {
			return nil, err
		}

		if tokens := piece.Tokens(); len(tokens) == 0 {
			t.parts = append(t.parts, part{text: string(appendLegal(nil, piece.AppendGenerated(nil, 0)))})
		} else {
			t.parts = append(t.parts, part{value: piece, isRaw: tokens[0].Raw || tokens[0].Namespace == "metadata" && tokens[0].Selector == rawName})
		}

		text = text[end:]
	}

	return t, nil
}

// TrustSingle lets a template that is only one token stand for a whole query.
func (t *Template) TrustSingle() {
	if len(t.parts) == 1 {
		t.parts[0].isRaw = true
	}
}

// RequireValues makes AppendPath refuse each missing value, also in a segment such as user-${payload:id}.
func (t *Template) RequireValues() { t.needsValues = true }

// AppendPath appends the escaped path for message m. It refuses values such as ../settings, although
// they are escaped, because some servers decode a path before they resolve it.
func (t *Template) AppendPath(dst []byte, batch *message.Batch, m int, options route.RenderOptions) ([]byte, error) {
	start := len(dst)
	for _, p := range t.parts {
		if dst = append(dst, p.text...); p.value == nil {
			continue
		}

		from, found := len(dst), false
		dst, found = p.value.Append(dst, batch, m, options)

		isEmpty := len(dst) == from || !p.isRaw && len(bytes.Trim(dst[from:], `/\`)) == 0
		if !found && t.needsValues || isEmpty && (from == start || dst[from-1] == '/') {
			return dst[:start], missingError(&p.value.Tokens()[0], batch, m)
		}

		dst = p.escape(dst, from, AppendLegalPath)
	}

	if countDots(dst[start:]) > t.dots {
		return dst[:start], fmt.Errorf("a value would lead the path %.200q to another resource (values must not have the segments . and ..)", dst[start:])
	}

	return dst, nil
}

func missingError(token *route.Token, batch *message.Batch, m int) error {
	err := fmt.Errorf("%s %w", token, ErrMissing)
	if token.Namespace != "payload" {
		return err
	}

	return jsontext.HintAtParse(err, batch.Payload(m))
}

// AppendQuery appends the escaped query for message m. A missing value is left empty, and the error is
// then ErrMissing.
func (t *Template) AppendQuery(dst []byte, batch *message.Batch, m int, options route.RenderOptions) (_ []byte, err error) {
	for _, p := range t.parts {
		if dst = append(dst, p.text...); p.value == nil {
			continue
		}

		from, found := len(dst), false
		if dst, found = p.value.Append(dst, batch, m, options); !found {
			err = missingError(&p.value.Tokens()[0], batch, m)
		}

		dst = p.escape(dst, from, AppendLegalQuery)
	}

	return dst, err
}

// escape replaces text[from:] by its escaped form.
func (p part) escape(text []byte, from int, appendLegal func(dst, text []byte) []byte) []byte {
	end := len(text)
	if p.isRaw {
		text = appendLegal(text, text[from:])
	} else {
		text = appendEscaped(text, text[from:], "")
	}

	return append(text[:from], text[end:]...)
}

// AppendLegalPath appends a path that is escaped already. It escapes what can't be in a path, such as "?".
func AppendLegalPath(dst, path []byte) []byte { return appendEscaped(dst, path, "/%!$&'()*+,;=:@[]") }

// AppendLegalQuery appends a query that is escaped already. It escapes what would end it, such as "#" or a
// space, and what isn't ASCII.
func AppendLegalQuery(dst, query []byte) []byte {
	return appendEscaped(dst, query, "/%!$&'()*+,;=:@[]?\"<>\\^`{|}")
}

// appendEscaped escapes all but the unreserved characters of RFC 3986 and those in kept.
func appendEscaped(dst, text []byte, kept string) []byte {
	const digits = "0123456789ABCDEF"

	for _, c := range text {
		isUnreserved := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '.' || c == '_' || c == '~'
		if isUnreserved || strings.IndexByte(kept, c) >= 0 {
			dst = append(dst, c)
		} else {
			dst = append(dst, '%', digits[c>>4], digits[c&15])
		}
	}

	return dst
}

// countDots counts the segments . and .. of an escaped path. It reads the path like the most lenient servers,
// which decode it first, take \ for /, and ignore what follows a semicolon.
func countDots(path []byte) (count int) {
	if bytes.IndexByte(path, '%') >= 0 {
		if decoded, err := url.PathUnescape(string(path)); err == nil {
			path = []byte(decoded)
		}
	}

	if bytes.IndexByte(path, '.') < 0 {
		return 0
	}

	for segment := range bytes.FieldsFuncSeq(path, func(c rune) bool { return c == '/' || c == '\\' }) {
		if name, _, _ := bytes.Cut(segment, []byte(";")); string(name) == "." || string(name) == ".." {
			count++
		}
	}

	return count
}
