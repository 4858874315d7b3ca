package tabular

import "github.com/mqbridge/mqb/internal/lib/scope"

// Guesses has a guess for all cells of each column of an input.
type Guesses map[string]Guess

// GuessesFor returns the place where a program leaves the guesses for an output, before the route starts.
func GuessesFor(node *scope.Scope, route, leg string) *Guesses {
	type outputName struct{ route, leg string }
	return scope.Value[Guesses](node, outputName{route, leg}, nil)
}

// Guesses sums up the columns of cells.
func (s *Survey) Guesses() Guesses {
	guesses := Guesses{}
	for _, column := range s.encoder.current.root.children {
		if column.shape.has(fromCell) {
			guesses[column.name] = Guess{column.shape}
		}
	}

	return guesses
}
