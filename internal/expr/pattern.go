package expr

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
)

// Bounds of a regular expression. Go compiles x{1000} to a thousand copies of x, so a few
// KiB of text can take hundreds of MiB of memory.
const (
	maxPatternBytes = 4 << 10
	maxPatternSize  = 20_000
)

// CompilePattern is regexp.Compile for untrusted patterns. It refuses patterns that
// need much memory.
func CompilePattern(pattern string) (*regexp.Regexp, error) {
	if len(pattern) > maxPatternBytes {
		return nil, fmt.Errorf("the pattern has %d bytes, more than %d", len(pattern), maxPatternBytes)
	}

	pattern = patternEscape.ReplaceAllStringFunc(pattern, convertEscape)
	tree, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, err
	}

	if patternSize(tree) > maxPatternSize {
		return nil, fmt.Errorf("the pattern is too large with its repetitions written out: the limit is %d elements (use smaller counts in {…})", maxPatternSize)
	}

	return regexp.Compile(pattern)
}

// patternEscape also matches an escaped backslash, so that the u after it stays a letter.
var patternEscape = regexp.MustCompile(`\\(\\|u[[:xdigit:]]{4})`)

// convertEscape turns \u00e9, which JSON schema and mq-bridge allow, into Go's \x{00e9}.
func convertEscape(escape string) string {
	if digits, ok := strings.CutPrefix(escape, `\u`); ok {
		return `\x{` + digits + "}"
	}

	return escape
}

// patternSize estimates the number of instructions of a pattern. It cannot overflow,
// because the parser limits the product of nested repetitions to 1000.
func patternSize(re *syntax.Regexp) int {
	size := 1
	switch re.Op {
	case syntax.OpLiteral:
		size = len(re.Rune)
	case syntax.OpCharClass:
		size += len(re.Rune) / 16
	}

	for _, sub := range re.Sub {
		size += patternSize(sub)
	}

	if re.Op == syntax.OpRepeat {
		size *= max(re.Min+1, re.Max)
	}

	return size
}
