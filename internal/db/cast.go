package db

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/rows/colconv"
)

// ErrNoValue means that a text is not a value of a type.
var ErrNoValue = errors.New("not a value of the type")

// Caster is a Source whose columns can be masked with a constant.
type Caster interface {
	// Cast returns a value that was fitted to a column as a Row would have it, or ErrNoValue.
	Cast(ctx context.Context, column *Column, value colconv.Value) ([]byte, error)
}
