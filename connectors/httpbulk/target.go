package httpbulk

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/route"
)

const (
	// destinationMark stands in a path for the index or collection of a record.
	destinationMark = "{destination}"

	defaultMaxDestinations = 1000
)

// target is the index or collection of a short form.
type target struct {
	setting, text string
	rule          *destination.Rule
	most          int // max_destinations
}

func (t target) isTemplate() bool { return strings.Contains(t.text, "${") }

func (t target) inPath() string {
	if t.isTemplate() {
		return destinationMark
	}

	return t.text
}

func withDestination(path, name string) string {
	return strings.Replace(path, destinationMark, escapeValue(name), 1)
}

// fields returns the paths in the payload that the name is made of.
func (t target) fields() (paths []string) {
	template, err := route.CompileTemplate(t.text)
	if err != nil {
		return nil
	}

	for _, token := range template.Tokens() {
		if token.Namespace == "payload" {
			paths = append(paths, token.Selector)
		}
	}

	return paths
}

// compile also checks the text around the tokens, so that a typo doesn't refuse each record.
func (t target) compile() (*destination.Template, error) {
	template, err := destination.Compile(t.setting, t.text, *t.rule)
	if err != nil {
		return nil, err
	}

	if err := t.rule.Check([]byte("a" + template.Fixed())); err != nil {
		return nil, fmt.Errorf("%s: %q %w", t.setting, t.text, err)
	}

	return template, nil
}

// Each service's rule for names. A record must not cause an invalid name, since the service's answer
// to that looks like a missing index, for which the route waits.
var (
	elasticsearchNames = &destination.Rule{
		Forbidden: `\/*?"<>|,#: `, Reserved: []string{".", "_", "-", "+"}, MaxBytes: 255,
		Check: func(name []byte) error {
			if !bytes.Equal(name, bytes.ToLower(name)) {
				return errors.New("is not in lower case")
			}

			return checkSegment(name)
		},
	}
	meilisearchNames = &destination.Rule{
		MaxBytes: 400,
		Check: func(name []byte) error {
			if !isPlainName(string(name), "-_") {
				return errors.New("may only have letters, digits, - and _")
			}

			return nil
		},
	}
	collectionNames = &destination.Rule{Forbidden: `\/*?"<>|:`, MaxBytes: 255, Check: checkSegment}
)

// checkSegment refuses a name that can't be a segment of a path.
func checkSegment(name []byte) error {
	if leavesDirectory(string(name)) || !utf8.Valid(name) || bytes.ContainsFunc(name, unicode.IsControl) {
		return errors.New("is not a valid name")
	}

	return nil
}
