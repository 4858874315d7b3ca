package httpbulk

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// answerTest is the expression end_when or error_when. The zero value matches nothing.
type answerTest struct {
	key    string
	filter *route.Filter
}

func compileAnswerTest(key, text string) (test answerTest, err error) {
	if test.key = key; text == "" {
		return test, nil
	}

	if test.filter, err = route.CompileFilter(text); err != nil {
		return test, err
	}

	paths := test.filter.Paths()
	for _, path := range paths {
		switch {
		case len(path) == 0 || !slices.Contains([]string{"status", "headers", "body"}, path[0]):
			return test, fmt.Errorf("reads %s, but an answer has only status, headers and body", spellPath(path))
		case path[0] == "headers" && len(path) > 1 && path[1] != strings.ToLower(path[1]):
			return test, fmt.Errorf("reads %s, but the names of headers are in lower case", spellPath(path))
		}
	}

	if len(paths) == 0 {
		return test, errors.New("reads nothing of the answer")
	}

	return test, nil
}

var plainName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// spellPath writes a path as an expression does.
func spellPath(path []string) string {
	if len(path) == 0 {
		return "metadata or $"
	}

	return path[0] + strings.Join(lists.Map(path[1:], func(name string) string {
		if plainName.MatchString(name) {
			return "." + name
		}

		return "[" + strconv.Quote(name) + "]"
	}), "")
}

// answerView is an answer as expressions see it. A body that isn't JSON is a text.
type answerView struct {
	answer *answer
	header http.Header
	batch  *message.Batch
}

func (v *answerView) message() *message.Batch {
	if v.batch != nil {
		return v.batch
	}

	headers := map[string]string{}
	for name, values := range v.header {
		headers[strings.ToLower(name)] = strings.Join(values, ", ")
	}

	body := v.answer.body
	if !json.Valid(body) {
		body, _ = json.Marshal(string(body))
	}

	headersText, _ := json.Marshal(headers)
	v.batch = message.NewBatch()
	v.batch.Append(fmt.Appendf(nil, `{"status":%d,"headers":%s,"body":%s}`, v.answer.status, headersText, body), 0, 1)

	return v.batch
}

func (t answerTest) matches(v *answerView) (bool, error) {
	if t.filter == nil {
		return false, nil
	}

	isMatch, err := t.filter.Match(v.message(), 0)
	if err != nil {
		return false, fmt.Errorf("%s: %w", t.key, err)
	}

	return isMatch, nil
}

// An expression such as body.next == null is also true for most failures, and with a misspelled name for each page.
// So an end needs evidence: the following methods check that the expression is about this answer.

// namesStatus reports whether the expression compares the status with this number.
func (t answerTest) namesStatus(status int) bool {
	for operator, literal := range t.filter.Comparisons("status") {
		if operator == "==" && fmt.Sprint(literal) == strconv.Itoa(status) {
			return true
		}
	}

	return false
}

// namesList reports whether the expression reads the list itself.
func (t answerTest) namesList(items string) bool {
	return slices.ContainsFunc(t.filter.Paths(), func(path []string) bool { return isListPath(path, items) })
}

func (t answerTest) readsName(name string) bool {
	return t.filter != nil && slices.ContainsFunc(t.filter.Paths(), func(path []string) bool { return slices.Contains(path, name) })
}

// findsField reports whether the answer has a header or a field that the expression reads, if it reads any.
func (t answerTest) findsField(v *answerView) bool {
	paths := slices.DeleteFunc(t.filter.Paths(), func(path []string) bool { return path[0] == "status" })
	return len(paths) == 0 || slices.ContainsFunc(paths, v.has)
}

// has reports whether the answer has a header or a field, even as null.
func (v *answerView) has(path []string) bool {
	value := gjson.ParseBytes(v.message().Payload(0))
	for _, name := range path {
		value = memberOf(value, name)
	}

	return value.Exists() && path[0] != "status"
}

func isListPath(path []string, items string) bool {
	return slices.ContainsFunc(listPaths(items), func(list []string) bool { return slices.Equal(path, list) })
}

// listPaths returns the paths in an answerView that the setting items may mean.
func listPaths(items string) [][]string {
	readings, err := fieldpath.Readings(items, fieldpath.Pointer)
	if err != nil {
		return [][]string{{"body", items}}
	}

	return lists.Map(readings, func(path fieldpath.Path) []string {
		return append([]string{"body"}, lists.Map(path, func(step fieldpath.Step) string { return step.Name })...)
	})
}

// saysMore reports whether an end_when that is false has read a flag of the answer, such as has_more.
func (t answerTest) saysMore(v *answerView, items string) bool {
	return t.filter != nil && slices.ContainsFunc(t.filter.Paths(), func(path []string) bool { return !isListPath(path, items) && v.has(path) })
}
