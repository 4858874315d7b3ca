// Package stepgen generates chains of steps and records for them, so that tests can compare two ways to run the same steps.
//
// Most steps name fields that exist and have a fitting type, including those that earlier steps made. So most
// records reach the end of a chain. Each chain is valid in the release d8d6d1f, and its results don't depend on the
// clock. The package knows nothing of the steps' code.
//
// TestMistakesAreRefused pins the steps that it leaves out, such as those whose paths overlap, and TestRenameAndSet the renames in lists.
// TestJoinedStepsDoWhatEachDoesAloneWithOddRecords has records with line ends.
package stepgen

import (
	"math/rand/v2"
	"slices"
)

// Case is a chain of steps with its input.
type Case struct {
	// Steps has 1 to 7 steps. Each is one line of YAML, such as {drop: ["email"]}.
	Steps []string
	// Header is the first line of a CSV file. If it is empty, the records are JSON.
	Header string
	// Batches has the records, without line ends. The first batch and about half of the others have only ordinary
	// records. The rest also have odd ones, which may be invalid. A JSON record contains no line end.
	Batches [][][]byte
}

// Format is the format of the records of a case.
type Format int

// The formats of records.
const (
	JSON Format = iota
	CSV
)

// New returns the case of a seed. The same arguments always give the same case.
func New(seed uint64, format Format, batches, batchSize int) Case {
	d := dice{rand.New(rand.NewPCG(seed, 0))} // #nosec G404 -- tests must be repeatable

	fields := slices.Clone(flatFields)
	if d.chance(20) {
		fields = append(fields, oddlyNamedFields...)
	}

	if d.chance(30) {
		fields = append(fields, nestedFields...)
	}

	c := Case{Steps: newChain(d, fields)}
	records := recordMaker{dice: d, fields: fields, onlyText: d.chance(10)}
	newRecord := records.jsonRecord
	if format == CSV {
		c.Header, newRecord = records.csvHeader(), records.csvRecord
	}

	for i := range batches {
		oddPercent := 0
		if i > 0 && d.chance(50) {
			oddPercent = pick(d, 3, 20, 50, 100)
		}

		batch := make([][]byte, batchSize)
		for k := range batch {
			batch[k] = []byte(newRecord(d.chance(oddPercent)))
		}

		c.Batches = append(c.Batches, batch)
	}

	return c
}

// kind is what a field holds in an ordinary record.
type kind int

const (
	integer kind = iota
	decimal
	text
	country
	boolean
	isoTime
	// localTime has the format localFormat, and unixTime is a number of seconds.
	localTime
	unixTime
	// other is an object, a list, or a value whose type is not known.
	other
)

const localFormat = "%d.%m.%Y %H:%M"

// field has a path with dots.
type field struct {
	path string
	kind kind
}

var (
	flatFields = []field{
		{"id", integer}, {"name", text}, {"email", text}, {"country", country}, {"price", decimal}, {"qty", integer}, {"rate", decimal},
		{"active", boolean}, {"at", isoTime}, {"born", localTime}, {"epoch", unixTime}, {"note", text},
	}
	oddlyNamedFields = []field{{"größe", integer}, {"first name", text}}
	// nestedFields are columns with dots in their names in CSV.
	nestedFields = []field{{"user.name", text}, {"user.age", integer}, {"user.seen", isoTime}, {"items.0.sku", text}, {"items.0.cost", decimal}}
)

type dice struct{ *rand.Rand }

func (d dice) chance(percent int) bool { return d.IntN(100) < percent }

func pick[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }
