package fields

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// maxSteps shortens the paths of recursive types.
const maxSteps = 16

// pathError collects a path such as items[2].price on its way up, so that good values pay nothing for it.
type pathError struct {
	steps     []string // the innermost comes first
	separator string
	cause     error
}

func (e *pathError) Unwrap() error { return e.cause }

func (e *pathError) Error() string {
	steps := slices.Clone(e.steps)
	slices.Reverse(steps)
	if len(steps) > maxSteps {
		steps = slices.Replace(steps, maxSteps/2, len(steps)-maxSteps/2, ".…")
	}

	return "field " + strings.TrimPrefix(strings.Join(steps, ""), ".") + e.separator + e.cause.Error()
}

// InField says that err happened in a field, or under a key of a map. It may change err.
func InField(name string, err error) error {
	quoted := fmt.Sprintf("%.100q", name)
	return addStep("."+quoted[1:len(quoted)-1], err)
}

// InElement says that err happened in an element of a list, counted from 0. It may change err.
func InElement(index int, err error) error { return addStep("["+strconv.Itoa(index)+"]", err) }

func addStep(step string, err error) error {
	path, ok := errors.AsType[*pathError](err)
	if !ok {
		path = &pathError{separator: ": ", cause: err}
	}

	path.steps = append(path.steps, step)

	return path
}

// InPayload completes the error of an encoder, which continues a sentence about a field or the payload.
func InPayload(err error) error {
	if path, ok := errors.AsType[*pathError](err); ok {
		path.separator = " "
		return path
	}

	return fmt.Errorf("the payload %w", err)
}

// IsNull reports whether err is ErrNull for the value itself, and not for one inside it.
func IsNull(err error) bool {
	return errors.Is(err, ErrNull) && errors.Unwrap(err) == nil
}
