package repository

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// unnamedPositioners have no method NameRecord, each for a reason.
var unnamedPositioners = []string{
	"connectors/changes.Positions", "connectors/changes.RowPositions", // keyedPositions wraps them
	"connectors/delivery.Reader",    // namedPositions wraps it
	"connectors/http.reader",        // requests have only their count in the run, which the pipeline shows
	"connectors/sinktest.positions", // it is not an input
}

// Hazard: without a name, an error shows the ordinal of a record, which its owner can't look up.
func TestEachInputNamesItsRecords(t *testing.T) {
	method := regexp.MustCompile(`(?m)^func \((?:\w+ )?\*?(\w+)(?:\[\w+\])?\) (After|NameRecord)\(\w+ \*message\.Message\)`)
	types := map[string][]string{}
	for _, file := range readImports(t) {
		if file.isTest || file.pkg != "." && !isInside(file.pkg, "connectors") {
			continue
		}

		source, err := os.ReadFile(file.path)
		if err != nil {
			t.Fatal(err)
		}

		for _, match := range method.FindAllStringSubmatch(string(source), -1) {
			types[match[2]] = append(types[match[2]], file.pkg+"."+match[1])
		}
	}

	for _, name := range types["After"] {
		if !slices.Contains(types["NameRecord"], name) && !slices.Contains(unnamedPositioners, name) {
			t.Errorf("%s is a message.Positioner, but not a recordname.Namer", name)
		}
	}

	for _, name := range unnamedPositioners {
		if !slices.Contains(types["After"], name) || slices.Contains(types["NameRecord"], name) {
			t.Errorf("remove %s from unnamedPositioners", name)
		}
	}
}
