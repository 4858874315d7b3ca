package route

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Normalized returns the route as YAML, with variables and aliases resolved, keys in
// the order of the documentation, and no comments. DecodeRoute returns an equal Spec
// for it. It contains secrets in plain text, for the coordinator.
func (s *Spec) Normalized() string { return s.emitYAML(emitter{}) }

// Masked is Normalized without secrets and passwords, for people (invariant 11).
func (s *Spec) Masked() string { return s.emitYAML(emitter{mask: true}) }

// Outline is Masked that also hides each value with a variable. So all nodes get the same text from one file.
func (s *Spec) Outline() string { return s.emitYAML(emitter{mask: true, masksVariables: true}) }

func (s *Spec) emitYAML(e emitter) string {
	if s.source == nil {
		return ""
	}

	e.writeNode(s.source, 0)
	return e.b.String()
}

type emitter struct {
	b                    bytes.Buffer
	mask, masksVariables bool
	// quotes are the quotes of literals if the value is an expression or SQL.
	quotes string
}

// writeNode writes n at the given depth; the line so far ends before the value.
func (e *emitter) writeNode(n *node, depth int) {
	switch {
	case n.secret && e.mask && n.kind != nullNode, n.replaced && e.masksVariables:
		e.b.WriteString(" " + strconv.Quote(Mask) + "\n")
	case n.kind == mappingNode && len(n.entries) > 0:
		if depth > 0 {
			e.b.WriteByte('\n')
		}

		for _, x := range n.entries {
			e.b.WriteString(strings.Repeat("  ", depth))
			e.b.WriteString(scalarText(x.key, true))
			e.b.WriteByte(':')
			e.quotes = literalQuotes[x.key]
			e.writeNode(x.value, depth+1)
		}
	case n.kind == sequenceNode && len(n.items) > 0:
		e.b.WriteByte('\n')
		for _, x := range n.items {
			e.b.WriteString(strings.Repeat("  ", depth))
			e.b.WriteByte('-')
			e.writeNode(x, depth+1)
		}
	case n.kind == mappingNode:
		e.b.WriteString(" {}\n")
	case n.kind == sequenceNode:
		e.b.WriteString(" []\n")
	case n.kind == nullNode:
		e.b.WriteString(" null\n")
	default:
		text := n.text
		if e.mask {
			text = maskLiterals(MaskURL(text), e.quotes)
		}

		e.b.WriteString(" " + scalarText(text, n.quoted || text != n.text) + "\n")
	}
}

// plainText matches texts that all YAML parsers read as a string without quotes.
var plainText = regexp.MustCompile(`^[A-Za-z_/][A-Za-z0-9_./-]*$`)

func scalarText(s string, isString bool) string {
	if !isString {
		return s
	}

	if plainText.MatchString(s) && !looksTyped(s) { // _2 and nan are numbers to some
		switch strings.ToLower(s) {
		case "true", "false", "null", "yes", "no", "on", "off", "y", "n":
		default:
			return s
		}
	}

	// A JSON string is a YAML string.
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(s) // a string always encodes
	return strings.TrimSuffix(b.String(), "\n")
}

// plainValue converts a node for a field of type any. Numbers are int64 or json.Number,
// because a float would change their digits.
func (n *node) plainValue() any {
	switch n.kind {
	case mappingNode:
		m := make(map[string]any, len(n.entries))
		for _, e := range n.entries {
			m[e.key] = e.value.plainValue()
		}

		return m
	case sequenceNode:
		return lists.Map(n.items, (*node).plainValue)
	case nullNode:
		return nil
	}

	if !n.quoted {
		switch {
		case n.text == "true":
			return true
		case n.text == "false":
			return false
		}

		if number, ok := numberText(n.text); ok {
			if i, err := strconv.ParseInt(number, 10, 64); err == nil && number != "-0" {
				return i
			}

			return json.Number(number)
		}
	}

	n.quoted = true
	return n.text
}

// numberText converts a scalar to a JSON number if all YAML parsers agree on its value.
// It also accepts +5, .5, 5. and 0x1F.
func numberText(text string) (number string, ok bool) {
	if hex, ok := strings.CutPrefix(text, "0x"); ok {
		i, err := strconv.ParseUint(hex, 16, 64)
		return strconv.FormatUint(i, 10), err == nil
	}

	sign, digits := "", text
	if rest, ok := strings.CutPrefix(text, "-"); ok {
		sign, digits = "-", rest
	} else if rest, ok := strings.CutPrefix(text, "+"); ok && !strings.HasPrefix(rest, "-") {
		digits = rest
	}

	if strings.HasPrefix(digits, ".") {
		digits = "0" + digits
	} else if i := strings.IndexByte(digits, '.'); i >= 0 && (i+1 == len(digits) || digits[i+1] == 'e' || digits[i+1] == 'E') {
		digits = digits[:i] + digits[i+1:]
	}

	number = sign + digits
	return number, jsontext.IsNumber([]byte(number))
}

// checkPlain refuses values that YAML parsers read differently: 1_000, 0o17, nan. As in
// mq-bridge, digits with a leading zero are text.
func (d *decoder) checkPlain(n *node, path string) {
	for _, e := range n.entries {
		d.checkPlain(e.value, joinPath(path, e.key))
	}

	for i, x := range n.items {
		d.checkPlain(x, fmt.Sprintf("%s[%d]", path, i))
	}

	if n.kind == scalarNode && !n.quoted && !n.replaced && n.text != "true" && n.text != "false" && looksTyped(n.text) {
		if _, ok := numberText(n.text); ok || strings.Trim(n.text, "+-0123456789") == "" {
			return
		}

		d.fail(n, path, fmt.Sprintf("%q is a number or a string, depending on the YAML parser", n.text), "put it in quotes, or write a JSON number")
	}
}

// sortEntries orders a mapping by rank, or by name if rank is nil.
func sortEntries(n *node, rank func(key string) int) {
	slices.SortStableFunc(n.entries, func(a, b entry) int {
		if rank == nil {
			return strings.Compare(a.key, b.key)
		}

		return rank(a.key) - rank(b.key)
	})
}
