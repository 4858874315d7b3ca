package pgsource

import (
	"slices"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// The log names the columns of a table in the order of their numbers, but without the numbers. Names prove little,
// since they can be swapped or used again. But a number is never used again, new columns come last, and the catalog
// tells which columns nobody has touched.

// candidate is a column that a table may have had between two versions.
type candidate struct {
	number int
	// name is "" if it may have had any.
	name string
	// isOptional means that the log may lack it, and that the later version has no use for its values.
	isOptional bool
	isNew      bool
}

func findCandidates(base, latest *postgres.Storage) (candidates []candidate) {
	for number := 1; number <= latest.LastNumber; number++ {
		was, is := base.Find(number), latest.Find(number)
		next := candidate{number: number, isNew: number > base.LastNumber, isOptional: is == nil || is.Generated || was != nil && was.Generated}
		if was != nil && is != nil && was.Writer == is.Writer {
			next.name = is.Name
		}

		if was != nil || next.isNew {
			candidates = append(candidates, next)
		}
	}

	return candidates
}

// aligner tries all ways in which some names can be the candidates.
type aligner struct {
	candidates []candidate
	names      []string
	fits       map[[2]int]bool
	// meanings has the candidates that each name can be.
	meanings [][]candidate
}

// align returns the number of each name. It is 0 for one of several optional candidates. ok is false if there is
// no way, or if the ways disagree about another.
func align(candidates []candidate, names []string) (numbers []int, ok bool) {
	a := aligner{candidates: candidates, names: names, fits: map[[2]int]bool{}, meanings: make([][]candidate, len(names))}
	if !a.fit(0, 0) {
		return nil, false
	}

	numbers = make([]int, len(names))
	for i, meanings := range a.meanings {
		if len(meanings) == 1 {
			numbers[i] = meanings[0].number
		} else if slices.ContainsFunc(meanings, func(meaning candidate) bool { return !meaning.isOptional }) {
			return nil, false
		}
	}

	return numbers, true
}

// fit reports whether the names from j on can be the candidates from i on.
func (a *aligner) fit(i, j int) bool {
	if i == len(a.candidates) || j == len(a.names) && a.candidates[i].isNew {
		return j == len(a.names)
	}

	if fits, isKnown := a.fits[[2]int{i, j}]; isKnown {
		return fits
	}

	next := a.candidates[i]
	fits := j < len(a.names) && (next.name == "" || next.name == a.names[j]) && a.fit(i+1, j+1)
	if fits {
		a.meanings[j] = append(a.meanings[j], next)
	}

	fits = next.isOptional && a.fit(i+1, j) || fits
	a.fits[[2]int{i, j}] = fits
	return fits
}
