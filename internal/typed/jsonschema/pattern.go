package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"
	library "github.com/santhosh-tekuri/jsonschema/v6"
)

// matchTimeout ends one attempt to match a text by backtracking.
const matchTimeout = 500 * time.Millisecond

// compileJavaPattern backtracks only if Go's syntax can't express the pattern, as with a lookahead.
func compileJavaPattern(pattern string) (library.Regexp, error) {
	linear, err := compileLinearPattern(pattern)
	isMisread := err == nil && strings.Contains(pattern, "&&[") // Go takes an intersection for letters
	if _, isForeign := errors.AsType[*syntax.Error](err); !isForeign && !isMisread {
		return linear, err
	}

	translated, err := translateJava(pattern)
	if err != nil {
		return nil, err
	}

	compiled, err := regexp2.Compile(translated, regexp2.RE2, regexp2.OptionMaxBacktrackingStackSize(1<<20))
	if err != nil {
		return nil, err
	}

	compiled.MatchTimeout = matchTimeout

	return backtracker{compiled}, nil
}

var (
	javaToken  = regexp.MustCompile(`(?s)\\Q.*?(\\E|$)|\\[pP]\{\w+\}|\\.|&&\[\^?|[\[\]]`)
	posixClass = regexp.MustCompile(`^\\[pP]\{(Lower|Upper|ASCII|Alpha|Digit|Alnum|Punct|Graph|Print|Blank|Cntrl|XDigit|Space)\}$`)
)

var javaClasses = map[string]string{`\h`: `\t\u180e\p{Zs}`, `\v`: `\n-\r\x85\u2028\u2029`, `\p{IsAlphabetic}`: `\p{L}\p{Nl}\p{Other_Alphabetic}`}

// translateJava respells Java's character classes. It refuses those that the library would read differently.
func translateJava(pattern string) (translated string, err error) {
	depth := 0
	translated = javaToken.ReplaceAllStringFunc(pattern, func(token string) string {
		class := javaClasses[token]
		if posixClass.MatchString(token) {
			class = strings.ToLower(strings.NewReplacer(`\p{`, "[:", `\P{`, "[:^", "}", ":]").Replace(token))
		}

		switch {
		case class != "" && depth == 0:
			return "[" + class + "]"
		case class != "":
			return class
		case token == "[" && depth > 0, len(token) == 2 && strings.ContainsAny(token, "HVRXN"):
			err = fmt.Errorf("%s is not supported in this place", token)
		case token == "]":
			depth = max(depth-1, 0)
		case token[0] != '\\':
			if depth++; depth > 1 { // an intersection subtracts the complement
				return map[string]string{"&&[": "-[^", "&&[^": "-["}[token]
			}
		case strings.HasPrefix(token[2:], "{Is"):
			return token[:3] + token[5:]
		}

		return token
	})

	return translated, err
}

type backtracker struct{ *regexp2.Regexp }

// costlyMatch is the panic of a backtracker that gives up. The validator takes no error from a pattern,
// and under "not", false would pass the value.
type costlyMatch struct{ pattern string }

func (b backtracker) MatchString(text string) bool {
	for range 2 { // the process may have been frozen during one attempt
		if matches, err := b.Regexp.MatchString(text); err == nil {
			return matches
		}
	}

	panic(costlyMatch{b.String()})
}

func recoverCostlyMatch(err *error) {
	switch cause := recover().(type) {
	case nil:
	case costlyMatch:
		*err = fmt.Errorf("the pattern %.200q needs too much time or memory for a text of the payload", cause.pattern)
	default:
		panic(cause)
	}
}
