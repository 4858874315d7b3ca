//go:build servers

package release

import (
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// surface is what users rely on besides the Go API: facts, and their values if they have one.
type surface map[string]string

// Hazard: a script, a configuration or a dashboard stops working after an upgrade.
func TestSurface(t *testing.T) {
	t.Parallel()
	present := surface{}
	for _, collect := range []func(surface, *testing.T){
		surface.addSource, surface.addCommands, surface.addNodeSettings, surface.addExitCodes, surface.addRunningNode,
		surface.addConfiguration, surface.addSchemes, surface.addFunctions, surface.addMetrics,
	} {
		collect(present, t)
	}

	if *recordInto != "" {
		must(t, os.WriteFile(filepath.Join(*recordInto, "surface.txt"), []byte(present.String()), 0o644))
		return
	}

	for _, release := range releases(t) {
		released := parseSurface(readFile(t, filepath.Join(release, "surface.txt")))
		checkChanges(t, release, present.breaks(released), func(change string) bool { return !isGoChange(change) && !strings.HasPrefix(change, resultPrefix) })
	}
}

const valueSeparator = " = "

func (s surface) String() string {
	var text strings.Builder
	for _, fact := range slices.Sorted(maps.Keys(s)) {
		text.WriteString(strings.TrimSuffix(fact+valueSeparator+s[fact], valueSeparator) + "\n")
	}

	return text.String()
}

func parseSurface(text string) surface {
	s := surface{}
	for line := range strings.Lines(text) {
		fact, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), valueSeparator)
		s[fact] = value
	}

	return s
}

// breaks lists what s has removed or changed.
func (s surface) breaks(released surface) []string {
	var changes []string
	for _, fact := range slices.Sorted(maps.Keys(released)) {
		before := released[fact]
		switch after, ok := s[fact]; {
		case !ok && s.hasInRange(fact):
		case !ok:
			changes = append(changes, fact+": removed")
		case after != before && !isRelaxed(fact, before, after):
			changes = append(changes, fact+": changed from "+before+" to "+after)
		}
	}

	return changes
}

// hasInRange reports whether a key that accepted only one number now has a range with it.
func (s surface) hasInRange(fact string) bool {
	key, value, _ := strings.Cut(fact, " accepts ")
	number, err := strconv.ParseFloat(strings.Trim(value, `"`), 64)
	bounds, isNumeric := s[key+" range"]
	low, high := parseRange(bounds)

	return err == nil && isNumeric && low <= number && number <= high
}

// isRelaxed reports whether a constraint still accepts all that it accepted before.
func isRelaxed(fact, before, after string) bool {
	switch {
	case strings.HasSuffix(fact, " range"):
		lowBefore, highBefore := parseRange(before)
		lowAfter, highAfter := parseRange(after)
		return lowAfter <= lowBefore && highAfter >= highBefore
	case strings.HasSuffix(fact, " requires"):
		return !slices.ContainsFunc(strings.Fields(after), func(key string) bool { return !slices.Contains(strings.Fields(before), key) })
	}

	return false
}

// parseRange parses "1..10". A missing bound is infinite.
func parseRange(text string) (low, high float64) {
	lowText, highText, _ := strings.Cut(text, "..")
	low, err := strconv.ParseFloat(lowText, 64)
	if err != nil {
		low = math.Inf(-1)
	}

	if high, err = strconv.ParseFloat(highText, 64); err != nil {
		high = math.Inf(1)
	}

	return low, high
}

func TestAdditionsPassAndOtherChangesDoNot(t *testing.T) {
	released := parseSurface("kept\ngone\nsize = 1\nwider range = 1..9\nnarrower range = 1..\nfewer requires = a b\nmore requires\n")
	present := parseSurface("kept\nadded\nsize = 2\nwider range = 0..\nnarrower range = 1..9\nfewer requires = b\nmore requires = a\n")

	want := []string{"gone: removed", "more requires: changed from  to a", "narrower range: changed from 1.. to 1..9", "size: changed from 1 to 2"}
	if got := present.breaks(released); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
