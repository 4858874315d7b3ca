package fieldpath

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Anywhere reads $..name and $..["name"], which mean the fields with that name at any depth.
func Anywhere(text string) (name string, ok bool) {
	rest, ok := strings.CutPrefix(text, "$..")
	if !ok {
		return "", false
	}

	if !strings.HasPrefix(rest, "[") {
		rest = "." + rest
	}

	if path := Common("$" + rest); len(path) == 1 && !path[0].IsIndex {
		return path[0].Name, true
	}

	return "", false
}

var (
	quotedName = regexp.MustCompile(`\["[^"]*"\]|\['[^'"]*'\]`)
	// patternPart matches what JSONPath or a shell would expand: a descent, a star, a filter, a slice or a union.
	patternPart = regexp.MustCompile(`\.\.|\*|\[(?:\?|-\d+\]|-?\d*[:,]|['"])`)
)

// PatternRemarks warns about texts that look like patterns, but that the syntax Edit reads as names. canSearch says
// whether the setting knows Anywhere.
func PatternRemarks(canSearch bool, texts ...string) (remarks []string) {
	for _, text := range texts {
		_, isAnywhere := Anywhere(text)
		advice := "write $..name for a name at any depth, and * for all fields of one level"
		if !canSearch {
			advice = "write the whole path; only drop, hash, mask and replace know $..name"
		}

		if looksLikePattern(text, isAnywhere && canSearch) {
			remarks = append(remarks, fmt.Sprintf(`%s isn't read as a pattern, so it means only a field with these characters in its name (%s; `+
				`if that is the name, write it as ["name"])`, text, advice))
		}
	}

	return remarks
}

func looksLikePattern(text string, isSearch bool) bool {
	plain := quotedName.ReplaceAllString(escapePattern.ReplaceAllString(text, "x"), "[0]")
	if isSearch {
		return strings.Contains(plain, "*")
	}

	if readSteps(text) == nil { // also a path in single quotes, which can't have wildcards
		return patternPart.MatchString(plain)
	}

	return slices.ContainsFunc(readSteps(plain), func(step Step) bool { return strings.Contains(step.Name, "*") })
}
