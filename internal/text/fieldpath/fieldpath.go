// Package fieldpath reads the paths of fields, such as items.0.sku, $.items[0].sku and /items/0/sku.
//
// A text can have several readings, since any character may be in a name. Each setting has a Syntax whose
// reading comes first, so that its routes keep their results. A record is searched for the next reading
// only if it lacks those before.
package fieldpath

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Path leads from the top of a payload to a value. An empty path is the whole payload.
type Path []Step

// Step selects a member of an object. If its name is a number, it also selects an element of a list.
type Step struct {
	Name string
	// IsIndex means that the number was in brackets.
	IsIndex bool
	// IsAny selects all members or elements.
	IsAny bool
}

// Syntax is the first way in which a setting reads a text.
type Syntax func(text string) (Path, error)

// Readings returns the paths that a text may mean, in their order: the path in the setting's syntax, the path in the
// other spellings, and a top-level field with the text as its name. Only the first may have wildcards.
func Readings(text string, syntax Syntax) (paths []Path, err error) {
	add := func(path Path) {
		if !slices.ContainsFunc(paths, path.equals) {
			paths = append(paths, path)
		}
	}

	first, err := syntax(text)
	if err == nil {
		if add(first); len(first) == 0 {
			return paths, nil
		}
	}

	if other := Common(text); other != nil {
		add(other)
	}

	if paths == nil {
		return nil, err
	}

	if !isRooted(text) {
		add(Path{{Name: text}})
	}

	return paths, nil
}

func (p Path) equals(other Path) bool {
	return slices.EqualFunc(p, other, func(a, b Step) bool { return a.Name == b.Name && a.IsAny == b.IsAny })
}

var (
	// stepPattern matches .name, [0], [*], [] or ["name"].
	stepPattern   = regexp.MustCompile(`(?s)^(?:\.((?:\\.|[^\\.\[])+)|\[(\d*|\*)\]|\["([^"]*)"\])`)
	escapePattern = regexp.MustCompile(`(?s)\\(.)`)
	singleQuoted  = regexp.MustCompile(`\['([^'"]*)'\]`)
)

// Common reads a path to one value in any spelling. It returns nil for other texts.
func Common(text string) Path {
	if strings.HasPrefix(text, "/") {
		path, _ := Pointer(text)
		return path
	}

	path := readSteps(singleQuoted.ReplaceAllString(text, `["$1"]`))
	if slices.ContainsFunc(path, func(step Step) bool { return step.IsAny }) {
		return nil
	}

	return path
}

func isRooted(text string) bool {
	return strings.HasPrefix(text, "$.") || strings.HasPrefix(text, "$[")
}

func readSteps(text string) (path Path) {
	if isRooted(text) {
		text = text[1:]
	} else if !strings.HasPrefix(text, "[") {
		text = "." + text
	}

	for text != "" {
		match := stepPattern.FindStringSubmatch(text)
		switch {
		case match == nil, strings.HasPrefix(text, ". "):
			return nil
		case match[0] == ".*", match[0] == "[*]", match[0] == "[]":
			path = append(path, Step{IsAny: true})
		default:
			path = append(path, Step{Name: escapePattern.ReplaceAllString(match[1], "$1") + match[2] + match[3], IsIndex: match[2] != ""})
		}

		text = text[len(match[0]):]
	}

	return path
}

// Edit is the syntax of steps such as mask: dots, brackets and wildcards. Other texts, such as
// "Price [EUR]" and "No. of items", are one name, so it never fails.
func Edit(text string) (Path, error) {
	if path := readSteps(text); path != nil {
		return path, nil
	}

	return Path{{Name: text}}, nil
}

var errEmptyStep = errors.New("a part of the path is empty")

// Token is the syntax of ${payload:…}: dots, and a backslash that escapes the next character.
func Token(text string) (path Path, err error) {
	var name []byte
	for i := 0; i <= len(text); i++ {
		if i == len(text) || text[i] == '.' {
			if len(name) == 0 {
				return nil, errEmptyStep
			}

			path, name = append(path, Step{Name: string(name)}), nil

			continue
		}

		if text[i] == '\\' {
			if i++; i == len(text) {
				return nil, errors.New("the path ends in a backslash")
			}
		}

		name = append(name, text[i])
	}

	return path, nil
}

// Mapping is the syntax of transform and aggregate: dots and [0], after an optional $.
func Mapping(text string) (path Path, err error) {
	if text = strings.TrimPrefix(strings.TrimPrefix(text, "$"), "."); text == "" {
		return nil, nil
	}

	for part := range strings.SplitSeq(text, ".") {
		name, places, isIndexed := strings.Cut(part, "[")
		if name != "" {
			path = append(path, Step{Name: name})
		} else if !isIndexed {
			return nil, errEmptyStep
		}

		for isIndexed {
			place, rest, isClosed := strings.Cut(places, "]")
			if _, err := strconv.ParseUint(place, 10, 31); err != nil || !isClosed || rest != "" && rest[0] != '[' {
				return nil, errors.New(`write places in a list as [0], and a name with brackets as ["name"]`)
			}

			path = append(path, Step{Name: place, IsIndex: true})
			places, isIndexed = strings.CutPrefix(rest, "[")
		}
	}

	return path, nil
}

// Dots is the syntax of into: only dots, after an optional $.
func Dots(text string) (path Path, err error) {
	if text == "$" {
		return nil, nil
	}

	for name := range strings.SplitSeq(strings.TrimPrefix(text, "$."), ".") {
		if name == "" {
			return nil, errEmptyStep
		}

		path = append(path, Step{Name: name})
	}

	return path, nil
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

// Pointer is the syntax of a JSON pointer, whose first slash is optional. It never fails.
func Pointer(text string) (path Path, err error) {
	if text == "" {
		return nil, nil
	}

	for name := range strings.SplitSeq(strings.TrimPrefix(text, "/"), "/") {
		path = append(path, Step{Name: pointerEscapes.Replace(name)})
	}

	return path, nil
}

// Names returns the names of the steps.
func (p Path) Names() (names []string) {
	for _, step := range p {
		names = append(names, step.Name)
	}

	return names
}

var dotEscapes = strings.NewReplacer(`.`, `\.`, `\`, `\\`)

// String returns the path in the syntax Token.
func (p Path) String() string {
	names := p.Names()
	for i, name := range names {
		names[i] = dotEscapes.Replace(name)
	}

	return strings.Join(names, ".")
}

// Remarks warns about paths that a setting creates, and that have a spelling which its syntax lacks. No record
// can tell which reading was meant, so the syntax decides.
func Remarks(syntax Syntax, texts ...string) (remarks []string) {
	for _, text := range texts {
		if written, err := syntax(text); err == nil && len(written) > 0 && Common(text) != nil && !written.equals(Common(text)) {
			remarks = append(remarks, fmt.Sprintf("%s creates the field %q, with exactly these characters (write a new field with dots, as in customer.tier)",
				text, strings.Join(written.Names(), ".")))
		}
	}

	return remarks
}
