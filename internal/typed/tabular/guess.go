package tabular

import "github.com/mqbridge/mqb/message"

// Guess sums up values without a declared type, for outputs that choose the same types as a file with a schema.
// The zero value has seen none.
type Guess struct{ shape shape }

// Column returns the type for all values, or TypeUnknown if there were none. Objects and arrays are JSON, and
// values of different kinds are text.
func (g Guess) Column() message.Column {
	column, isMixed := g.shape.column()
	if isMixed && g.shape.kinds()&^nestedKinds != 0 {
		return message.Column{Type: message.TypeText}
	}

	return column
}

// Guesser classifies values. The zero value is ready to use. It is not safe for concurrent use.
type Guesser struct {
	classifier classifier
	untyped    field
}

// Add returns the guess with one more value, which is valid JSON. from is nil for plain JSON.
func (g *Guesser) Add(guess Guess, raw []byte, from *message.Column) Guess {
	if isNull(raw, from) {
		return guess
	}

	g.classifier.takesCapitals = true

	return Guess{guess.shape.join(g.classifier.shapeOf(raw, from, &g.untyped))}
}
