package route

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/expr"
)

// expandText replaces ${VAR} and ${VAR:-default} when a file is loaded. A default also
// replaces an empty variable, and may contain variables. Message templates such as
// ${payload:…} and the escape $${…} do not change. used reports whether anything was
// replaced.
func expandText(s string, env LookupEnv) (out string, used bool, err error) {
	return expandValue("", s, env)
}

// expressionKeys are the keys whose values are expressions.
var expressionKeys = []string{"expression", filterShorthand, "if", "output"}

// expandValue is expandText for the value of a key. Between the backticks of an expression, ${name}
// is a field of the message, even if a variable has that name.
func expandValue(key, s string, env LookupEnv) (out string, used bool, err error) {
	if env == nil || !strings.Contains(s, "${") {
		return s, false, nil
	}

	in := interpolation{text: s, closing: closingBraces(s), env: env, isExpression: slices.Contains(expressionKeys, key)}
	if err := in.replaceRange(0, len(s), 0); err != nil {
		return "", in.used, err
	}

	return in.out.String(), in.used, nil
}

// interpolation is the state of expandText.
type interpolation struct {
	text         string
	closing      []int32 // see closingBraces
	env          LookupEnv
	out          strings.Builder
	used         bool
	isExpression bool
}

// replaceRange appends text[from:to] with its variables replaced. depth counts nested
// defaults.
func (in *interpolation) replaceRange(from, to, depth int) error {
	for {
		at := strings.Index(in.text[from:to], "${")
		if at < 0 {
			in.out.WriteString(in.text[from:to])
			return nil
		}

		at += from
		end := int(in.closing[at+1]) // 0 if nothing closes it
		if at > from && in.text[at-1] == '$' {
			// $${…}: an escape of the templates, kept with all that it encloses.
			next := max(at+2, end+1)
			in.out.WriteString(in.text[from:next])
			from = next
			continue
		}

		in.out.WriteString(in.text[from:at])
		name, rest := cutVariable(in.text[at+2 : to])
		hasDefault := strings.HasPrefix(rest, ":-")
		if name == "" || expr.IsNamespace(name) || !(hasDefault || strings.HasPrefix(rest, "}")) {
			in.out.WriteString("${")
			from = at + 2
			continue
		}

		if end == 0 {
			return fmt.Errorf("${%s:- is never closed", name)
		}

		in.used = true
		from = end + 1
		value, ok := in.env(name)
		switch {
		case hasDefault && value == "":
			if depth == maxDepth {
				return fmt.Errorf("variable %s: defaults are nested deeper than %d", name, maxDepth)
			}

			if err := in.replaceRange(to-len(rest)+len(":-"), end, depth+1); err != nil {
				return err
			}
		case (!ok || in.isExpression && !hasDefault) && in.out.Len() <= expr.MaxLength && strings.Count(in.out.String(), "`")%2 == 1:
			in.out.WriteString("${" + name + "}") // of an expression: `order ${id}`
		case !ok:
			return fmt.Errorf("variable %s is not set and has no default", name)
		case !utf8.ValidString(value):
			// The text would be corrupted on its way to the nodes.
			return fmt.Errorf("variable %s %w", name, errNotUTF8)
		default:
			in.out.WriteString(value)
		}
	}
}

var errNotUTF8 = errors.New("is not UTF-8")

// interpolationHint returns advice for an error of expandText.
func interpolationHint(err error) string {
	if errors.Is(err, errNotUTF8) {
		return ""
	}

	return "set it, or write ${NAME:-default}"
}

// cutVariable splits the name of an environment variable off the front of s.
func cutVariable(s string) (name, rest string) {
	i := 0
	for i < len(s) && (s[i] == '_' || s[i]|0x20 >= 'a' && s[i]|0x20 <= 'z' || i > 0 && s[i] >= '0' && s[i] <= '9') {
		i++
	}

	return s[:i], s[i:]
}

// closingBraces returns the index of the closing brace for each opening brace. A single
// pass keeps the time for nested defaults linear.
func closingBraces(s string) []int32 {
	closing := make([]int32, len(s))
	var open []int32
	for i := range len(s) {
		switch s[i] {
		case '{':
			open = append(open, int32(i))
		case '}':
			if n := len(open); n > 0 {
				closing[open[n-1]] = int32(i)
				open = open[:n-1]
			}
		}
	}

	return closing
}
