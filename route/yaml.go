package route

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/scanner"
	"github.com/goccy/go-yaml/token"
)

// Limits for configuration files. They protect the process from malicious files.
const (
	// MaxFileBytes bounds the text of a file.
	MaxFileBytes = 4 << 20
	// maxTokens bounds the tokens of a file. The parser needs about 1 KiB for each. A
	// file with a thousand routes has about three quarters of this limit.
	maxTokens = 100_000
	// maxKeys bounds the keys of one mapping: the parser's time grows with their square.
	maxKeys = 5_000
	// maxNodes bounds the expansion of aliases. Ten lines of nested aliases can create
	// billions of nodes.
	maxNodes = 200_000
	// maxDepth bounds nesting, because the YAML parser is recursive.
	maxDepth = 64
)

type nodeKind int

const (
	nullNode nodeKind = iota
	scalarNode
	mappingNode
	sequenceNode
)

func (k nodeKind) String() string {
	return [...]string{"nothing", "a single value", "a mapping", "a list"}[k]
}

// node is a value of a document with its location. Aliases and variables are resolved.
type node struct {
	kind      nodeKind
	line, col int

	text string
	// written is the text before its variables were replaced, or "" if it has none.
	written string
	quoted  bool // written in quotes or as a block: certainly a string
	// replaced is true if the text contains a variable. It then has the type of its
	// field, and errors do not show it.
	replaced bool
	// secret is set by the field it was decoded into; Masked hides it.
	secret bool
	// isFilled means that the text refers to secrets, and that its field got their values.
	isFilled bool
	// isSecretURL means that its field takes references for any part of a URL.
	isSecretURL bool
	// isStepList tells the steps or middlewares of an endpoint from a column or a header with such a name.
	isStepList bool

	entries []entry
	items   []*node
}

type entry struct {
	key       string
	line, col int
	value     *node
}

// equals reports whether other has the same content. other may be nil.
func (n *node) equals(other *node) bool {
	return other != nil && n.kind == other.kind && n.text == other.text && slices.EqualFunc(n.items, other.items, (*node).equals) &&
		(n.quoted == other.quoted || !looksTyped(n.text)) &&
		slices.EqualFunc(n.entries, other.entries, func(a, b entry) bool { return a.key == b.key && a.value.equals(b.value) })
}

func (n *node) findEntry(key string) *entry {
	for i := range n.entries {
		if n.entries[i].key == key {
			return &n.entries[i]
		}
	}

	return nil
}

// takeEntry removes an entry and returns it, nil if there is none.
func (n *node) takeEntry(key string) *entry {
	for i := range n.entries {
		if n.entries[i].key == key {
			e := n.entries[i]
			n.entries = append(n.entries[:i], n.entries[i+1:]...)
			return &e
		}
	}

	return nil
}

// parseYAML parses a file. It stops at the first syntax error, but reports all
// duplicate keys and unset variables.
func (d *decoder) parseYAML(data []byte) (root *node) {
	if len(data) > MaxFileBytes {
		d.errs = append(d.errs, &ConfigError{File: d.file, Msg: fmt.Sprintf("the file is larger than the limit of %d MiB", MaxFileBytes>>20)})
		return nil
	}

	// The parser might panic on malicious input. That must not stop a node that runs
	// other routes (invariant 12).
	defer func() {
		if p := recover(); p != nil {
			d.errs = append(d.errs, &ConfigError{File: d.file, Msg: "the file cannot be parsed as YAML"})
			root = nil
		}
	}()
	if !utf8.Valid(data) {
		// The text would be corrupted on its way to the nodes.
		e := &ConfigError{File: d.file, Msg: "the file is not UTF-8"}
		for at := data; len(at) > 0; {
			r, n := utf8.DecodeRune(at)
			if r == utf8.RuneError && n == 1 {
				before := data[:len(data)-len(at)]
				e.Line, e.Col = bytes.Count(before, []byte("\n"))+1, utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])+1
				break
			}

			at = at[n:]
		}

		d.errs = append(d.errs, e)
		return nil
	}

	// YAML reads CRLF as one line end; the lexer counts two after a comment.
	data = bytes.ReplaceAll(bytes.TrimPrefix(data, []byte("\ufeff")), []byte("\r\n"), []byte("\n"))
	if tooBusy(data) {
		d.errs = append(d.errs, &ConfigError{File: d.file, Msg: fmt.Sprintf("more than %d lines and signs", 2*maxTokens)})
		return nil
	}

	tokens, tooMuch := tokenizeYAML(string(data))
	if tooMuch != nil {
		tooMuch.File = d.file
		d.errs = append(d.errs, tooMuch)
		return nil
	}

	file, err := parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
	if err != nil {
		e := &ConfigError{File: d.file, Msg: "the file cannot be parsed as YAML"}
		if syntax, ok := errors.AsType[*yaml.SyntaxError](err); ok {
			// Only the message: the parser's own text quotes the lines around.
			e.Msg, e.Hint = syntax.Message, "check the indentation, the colons and the quotes"
			if syntax.Token != nil && syntax.Token.Position != nil {
				e.Line, e.Col = syntax.Token.Position.Line, syntax.Token.Position.Column
			}
		}

		d.errs = append(d.errs, e)
		return nil
	}

	c := converter{d: d, anchors: map[string]ast.Node{}}
	for _, doc := range file.Docs {
		if doc == nil || doc.Body == nil {
			continue
		}

		if _, comment := doc.Body.(*ast.CommentGroupNode); comment {
			continue
		}

		n := c.convertNode(doc.Body, 0)
		if root != nil {
			d.fail(n, "", "a second document in one file", "put all routes under one routes: map")
			return nil
		}

		root = n
	}

	if c.stopped {
		return nil
	}

	if root == nil {
		root = &node{line: 1, col: 1}
	}

	return root
}

// tokenizeYAML splits a text into tokens. It returns an error if there are too many, or
// if they are nested too deeply for the recursive parser.
func tokenizeYAML(text string) (token.Tokens, *ConfigError) {
	var s scanner.Scanner
	s.Init(text)
	var tokens token.Tokens
	depth, line, onLine := 0, 0, 0
	keys := map[int]int{} // keys so far of the open mappings, by level
	for done := false; !done; {
		more, err := s.Scan()
		done = err != nil // io.EOF, or after a token that the parser will refuse
		tokens.Add(more...)
		for _, tk := range more {
			switch tk.Type {
			case token.SequenceStartType, token.MappingStartType:
				depth++
			case token.SequenceEndType, token.MappingEndType:
				depth--
				maps.DeleteFunc(keys, func(at, _ int) bool { return at >= nestingLevel(depth+1, 0) })
			case token.SequenceEntryType, token.MappingKeyType, token.AnchorType, token.TagType:
				if tk.Position.Line != line {
					line, onLine = tk.Position.Line, 0
				}

				onLine++
			}

			here := nestingLevel(depth, tk.Position.IndentNum)
			if tk.Type == token.MappingValueType || tk.Type == token.MappingKeyType {
				maps.DeleteFunc(keys, func(at, _ int) bool { return at > here })
				keys[here]++
			}

			e := ConfigError{Line: tk.Position.Line, Col: tk.Position.Column}
			switch {
			case depth > maxDepth || onLine > maxDepth:
				e.Msg = fmt.Sprintf("nested deeper than %d", maxDepth)
				return nil, &e
			case keys[here] > maxKeys:
				e.Msg = fmt.Sprintf("more than %d keys in one mapping", maxKeys)
				return nil, &e
			case tk == more[len(more)-1] && len(tokens) > maxTokens:
				e.Msg = fmt.Sprintf("more than %d words and signs", maxTokens)
				return nil, &e
			}
		}
	}

	return tokens, nil
}

// nestingLevel combines the depth of brackets and the indentation into one number.
func nestingLevel(depth, indent int) int { return depth<<32 | indent }

// tooBusy estimates the number of tokens first, because the scanner may split the whole
// text before it returns the first one.
func tooBusy(data []byte) bool {
	n := 0
	for _, c := range data {
		switch c {
		case '\n', ',', ':', '[', ']', '{', '}':
			n++
		}
	}

	return n > 2*maxTokens
}

type converter struct {
	d       *decoder
	anchors map[string]ast.Node
	open    []string // aliases being expanded, to detect cycles
	key     string   // of the value that is being converted
	nodes   int
	stopped bool
}

func (c *converter) failAt(n *node, msg string) {
	if !c.stopped {
		c.stopped = true
		c.d.fail(n, "", msg, "")
	}
}

func (c *converter) convertNode(a ast.Node, depth int) *node {
	n := &node{}
	if a == nil {
		return n
	}

	if p := a.GetToken(); p != nil && p.Position != nil {
		n.line, n.col = p.Position.Line, p.Position.Column
	}

	if c.nodes++; c.nodes > maxNodes {
		c.failAt(n, fmt.Sprintf("more than %d values, aliases expanded", maxNodes))
	}

	if depth > maxDepth {
		c.failAt(n, fmt.Sprintf("nested deeper than %d", maxDepth))
	}

	if c.stopped {
		return n
	}

	switch a := a.(type) {
	case *ast.NullNode:
		n.kind, n.text = nullNode, "null"
	case *ast.StringNode:
		n.kind = scalarNode
		n.quoted = a.Token.Type == token.SingleQuoteType || a.Token.Type == token.DoubleQuoteType
		c.convertText(n, a.Value)
	case *ast.LiteralNode:
		n.kind, n.quoted = scalarNode, true
		c.convertText(n, a.Value.Value)
	case *ast.MappingNode:
		n.kind = mappingNode
		c.convertMapping(n, a.Values, depth)
		if len(n.entries) > 0 && !a.IsFlowStyle {
			n.line, n.col = n.entries[0].line, n.entries[0].col
		}
	case *ast.MappingValueNode:
		n.kind = mappingNode
		c.convertMapping(n, []*ast.MappingValueNode{a}, depth)
		if len(n.entries) > 0 {
			n.line, n.col = n.entries[0].line, n.entries[0].col
		}
	case *ast.SequenceNode:
		n.kind = sequenceNode
		for _, v := range a.Values {
			n.items = append(n.items, c.convertNode(v, depth+1))
		}
	case *ast.AnchorNode:
		c.anchors[a.Name.GetToken().Value] = a.Value
		return c.convertNode(a.Value, depth+1)
	case *ast.AliasNode:
		return c.convertAlias(n, a, depth)
	case *ast.TagNode:
		return c.convertTag(n, a, depth)
	case *ast.BoolNode: // also True and TRUE
		n.kind, n.text = scalarNode, strings.ToLower(strings.TrimSpace(a.Token.Value))
	case ast.ScalarNode: // numbers, .inf, .nan, as they are written
		n.kind = scalarNode
		n.text = strings.TrimSpace(a.GetToken().Value)
	default:
		c.failAt(n, "this YAML is not understood here")
	}

	return n
}

// convertValue converts the value of a key. The records of tests have no variables.
func (c *converter) convertValue(key string, value ast.Node, depth int) *node {
	env := c.d.opts.LookupEnv
	if _, isList := value.(*ast.SequenceNode); isList && depth == 1 && key == testsKey {
		c.d.opts.LookupEnv = nil
	}

	c.key = key
	n := c.convertNode(value, depth)
	c.key, c.d.opts.LookupEnv = "", env

	return n
}

func (c *converter) convertText(n *node, s string) {
	out, used, err := expandValue(c.key, s, c.d.opts.LookupEnv)
	if err != nil {
		c.d.fail(n, "", err.Error(), interpolationHint(err))
		if n.line > 0 {
			if c.d.withoutValue == nil {
				c.d.withoutValue = map[[2]int]bool{}
			}

			c.d.withoutValue[[2]int{n.line, n.col}] = true
		}
	}

	if used || err != nil {
		n.written = s
	}

	n.text, n.replaced = out, used
	if used && !n.quoted && (out == "" || out == "~" || out == "null") {
		n.kind = nullNode
	}
}

func (c *converter) convertMapping(n *node, values []*ast.MappingValueNode, depth int) {
	var merged []entry
	seen := make(map[string]int, len(values))
	for _, v := range values {
		e := entry{}
		if p := v.Key.GetToken(); p != nil && p.Position != nil {
			e.line, e.col = p.Position.Line, p.Position.Column
		}

		if v.Key.IsMergeKey() {
			from := c.convertNode(v.Value, depth+1)
			list := []*node{from}
			if from.kind == sequenceNode {
				list = from.items
			}

			for _, m := range list {
				if m.kind != mappingNode {
					c.d.fail(from, "", "<< merges mappings only, not "+m.kind.String(), "")
					continue
				}

				merged = append(merged, m.entries...)
			}

			continue
		}

		var written ast.Node = v.Key
		if explicit, ok := v.Key.(*ast.MappingKeyNode); ok { // "? key"
			written = explicit.Value
		}

		key := c.convertNode(written, depth+1)
		if key.kind != scalarNode && key.kind != nullNode {
			c.d.fail(key, "", "a key must be a single value", "")
			continue
		}

		e.key = key.text
		if name, ok := written.(*ast.BoolNode); ok {
			e.key = strings.TrimSpace(name.Token.Value) // a name keeps its capitals
		}

		if first, twice := seen[e.key]; twice {
			c.d.failAt(e.line, e.col, e.key, fmt.Sprintf("the key appears twice, first in line %d", first), "remove one of them")
			continue
		}

		seen[e.key] = e.line
		e.value = c.convertValue(e.key, v.Value, depth+1)
		n.entries = append(n.entries, e)
	}

	for _, e := range merged {
		if _, own := seen[e.key]; !own {
			seen[e.key] = e.line
			n.entries = append(n.entries, e)
		}
	}
}

func (c *converter) convertAlias(n *node, a *ast.AliasNode, depth int) *node {
	name := a.Value.GetToken().Value
	target, ok := c.anchors[name]
	if !ok {
		c.failAt(n, fmt.Sprintf("no anchor &%s before this alias", name))
		return n
	}

	if slices.Contains(c.open, name) {
		c.failAt(n, fmt.Sprintf("alias *%s contains itself", name))
		return n
	}

	c.open = append(c.open, name)
	out := c.convertNode(target, depth+1)
	c.open = c.open[:len(c.open)-1]
	return out
}

// convertTag supports only !!str, which turns a number into a string.
func (c *converter) convertTag(n *node, a *ast.TagNode, depth int) *node {
	out := c.convertNode(a.Value, depth+1)
	if a.Start.Value != "!!str" || out.kind != scalarNode {
		c.d.fail(n, "", fmt.Sprintf("tag %s is not supported", a.Start.Value), "")
		return out
	}

	out.quoted = true
	return out
}
