package edit

import (
	"errors"
	"regexp"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/route"
)

type replaceConfig struct {
	SearchList
	Pattern string `yaml:"pattern" template:"literal" required:"true" doc:"A regular expression in the syntax of RE2."`
	With    string `yaml:"with" template:"literal" doc:"The text in place of each match. $1 is the first group, $name a named one, and $$ a dollar sign. Without it, matches are removed."`

	pattern  *regexp.Regexp
	template []byte
}

func (*replaceConfig) Summary() string {
	return "Replaces all matches of a regular expression, for example `replace: {fields: [phone], pattern: '\\D', with: ''}`. " +
		"Numbers and booleans become strings." + seeSearch
}

// groupPattern ends a number at its last digit. Package regexp would take $1_x for an unknown name, and write nothing.
var groupPattern = regexp.MustCompile(`\$(?:\$|(\d+|\w+)|\{(\w+)\})`)

func (c *replaceConfig) Validate() (err error) {
	if c.Pattern == "" {
		return &route.ConfigError{Field: "pattern", Msg: "is required", Hint: `replace: {fields: [phone], pattern: '\D'}`}
	}

	if c.pattern, err = route.CompilePattern(c.Pattern); err != nil {
		return &route.ConfigError{Field: "pattern", Msg: err.Error()}
	}

	c.template = []byte(groupPattern.ReplaceAllStringFunc(c.With, func(reference string) string {
		name := groupPattern.ReplaceAllString(reference, "$1$2")
		if name == "" {
			return reference
		}

		if number, notNumber := strconv.Atoi(name); notNumber == nil && number <= c.pattern.NumSubexp() {
			name = strconv.Itoa(number)
		} else if c.pattern.SubexpIndex(name) < 0 {
			err = &route.ConfigError{Field: "with", Msg: "the pattern has no group " + name, Hint: "write $$ for a dollar sign"}
		}

		return "${" + name + "}"
	}))
	if err != nil {
		return err
	}

	return c.FieldList.Validate()
}

var (
	errNoText       = errors.New("is not text (for its content, end the path with .*)")
	errManyReplaced = errors.New("has too many matches")
)

func (c *replaceConfig) open(w worker) connectors.Middleware {
	var texts textReader
	maxMatches := maxRecordGrowth / max(len(c.template), 64)

	appendReplaced := func(dst []byte, m match) ([]byte, error) {
		text, isScalar := texts.read(m)
		switch {
		case !isScalar:
			return dst, errNoText
		case len(text) >= maxMatches && countMatches(c.pattern, text) >= maxMatches:
			return dst, errManyReplaced
		case c.pattern.Match(text): // ReplaceAll allocates
			text = c.pattern.ReplaceAll(text, c.template)
		case m.value[0] == '"':
			return append(dst, m.value...), nil
		}

		return jsontext.AppendString(dst, text), nil
	}

	return c.openConversion(w, conversion{appendValue: appendReplaced, result: textResult, change: altered, staysUntyped: true})
}

// countMatches needs no memory for each match, unlike FindAllIndex.
func countMatches(pattern *regexp.Regexp, text []byte) (count int) {
	pattern.ReplaceAllFunc(text, func([]byte) []byte {
		count++
		return nil
	})

	return count
}
