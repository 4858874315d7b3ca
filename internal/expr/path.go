package expr

import (
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// fieldPath leads to a value in a JSON payload. An empty path is the whole payload.
type fieldPath []pathStep

// pathStep selects a member of an object, or also an item of a list.
type pathStep struct {
	name    string
	query   string // name for gjson
	nameEnd string // name in JSON, with its closing quote
	inList  bool
	isIndex bool // it was written as [0]
}

func memberStep(name string) pathStep {
	return pathStep{name: name, query: gjson.Escape(name), nameEnd: string(appendEscaped(nil, name)) + `"`}
}

// readings are the paths that a text may mean, see package fieldpath. The zero value is the whole payload.
type readings struct {
	// path is the first, and otherPaths apply if a payload lacks it.
	path       fieldPath
	otherPaths []fieldPath
	// likeliest stands for all of them before a payload is known. That of $.id is id.
	likeliest fieldPath
}

func compileReadings(text string, syntax fieldpath.Syntax) (readings, error) {
	read, err := fieldpath.Readings(text, syntax)
	if err != nil {
		return readings{}, err
	}

	paths := lists.Map(read, compilePath)
	r := readings{path: paths[0], otherPaths: paths[1:], likeliest: paths[0]}

	isSpelled := strings.HasPrefix(text, "$.") || strings.ContainsAny(text, "/[") || strings.Contains(text, `\.`)
	if isSpelled && len(paths) > 1 && slices.Equal(read[1], fieldpath.Common(text)) {
		r.likeliest = paths[1]
	}

	return r, nil
}

func compilePath(read fieldpath.Path) (path fieldPath) {
	for _, next := range read {
		step := memberStep(next.Name)
		step.inList, step.isIndex = next.Name != "" && strings.Trim(next.Name, "0123456789") == "", next.IsIndex
		path = append(path, step)
	}

	return path
}

// String returns the path as a token spells it.
func (p fieldPath) String() string {
	return fieldpath.Path(lists.Map(p, func(step pathStep) fieldpath.Step { return fieldpath.Step{Name: step.name} })).String()
}

// find returns the value of the first reading that a payload has.
func (r *readings) find(payload string) (value gjson.Result) {
	// gjson allocates for a name such as $ or /a, which few payloads have.
	if len(r.otherPaths) == 0 || len(r.path[0].query) == len(r.path[0].name) || r.path[:1].mayBeIn(payload) {
		value = r.path.find(payload)
	}

	for i := 0; i < len(r.otherPaths) && !value.Exists(); i++ {
		if r.otherPaths[i].mayBeIn(payload) {
			value = r.otherPaths[i].find(payload)
		}
	}

	return value
}

func (r *readings) allPaths() []fieldPath {
	if len(r.path) == 0 {
		return nil
	}

	return append([]fieldPath{r.path}, r.otherPaths...)
}

// mayBeIn searches for the last name, which is much faster than parsing. A field may stay missing forever.
func (p fieldPath) mayBeIn(payload string) bool {
	last := &p[len(p)-1]
	return last.inList || strings.Contains(payload, last.nameEnd) || hasOptionalEscape(payload)
}

// find returns the value at the path. If an object has a name twice, the last value counts, as in
// mq-bridge and PostgreSQL. Otherwise a filter could check another value than the output stores.
func (p fieldPath) find(payload string) gjson.Result {
	text := strings.TrimSpace(payload)
	if len(p) == 0 {
		return gjson.Parse(text)
	}

	var value gjson.Result
	for i := range p {
		step := &p[i]
		isObject := strings.HasPrefix(text, "{")
		if fits := isObject || step.inList && strings.HasPrefix(text, "["); !fits {
			return gjson.Result{}
		}

		if value = gjson.Get(text, step.query); isObject && value.Exists() {
			if later := step.lastValue(text[value.Index+len(value.Raw):]); later != "" {
				value = gjson.Parse(later)
			}
		}

		text = value.Raw
	}

	return value
}

// hasOptionalEscape reports whether text has \u or \/, with which a name has another spelling.
// strings.Contains is slow if the text has many other backslashes.
func hasOptionalEscape(text string) bool {
	_, rest, _ := strings.Cut(text, `\`)
	previous := byte('\\')
	for _, c := range bytesOf(rest) {
		if previous == '\\' && (c == 'u' || c == '/') {
			return true
		}

		previous = c
	}

	return false
}

// lastValue returns the last value of the step's name in the remaining members of an object, or "".
func (s *pathStep) lastValue(members string) (value string) {
	if !strings.Contains(members, s.nameEnd) && !hasOptionalEscape(members) {
		return ""
	}

	var buffer [128]byte
	text := bytesOf(members)
	for i := jsontext.SkipSpace(text, 0); i < len(text) && text[i] == ','; i = jsontext.SkipSpace(text, i) {
		name, end, problem := jsontext.AppendContent(buffer[:0], text, jsontext.SkipSpace(text, i+1))
		if problem != jsontext.OK {
			break
		}

		start := jsontext.SkipSpace(text, end) + 1 // after the colon
		if i, problem = jsontext.Skip(text, start); problem != jsontext.OK {
			break
		}

		if string(name) == s.name {
			value = members[start:i]
		}
	}

	return value
}
