// Package version refuses state that a newer release stored. Each kind of state declares the
// version of its format next to the code that reads it. docs/howto/upgrade.md lists them all.
package version

import "fmt"

// TooNewError is returned for state in a format that this program doesn't know. The state must be
// neither used, changed nor deleted.
type TooNewError struct {
	// What names the state, for example "route orders".
	What string
	// Stored is the version of the state, and Known the highest that this program reads.
	Stored, Known int
}

func (e *TooNewError) Error() string {
	return fmt.Sprintf("%s has format version %d, but this program reads only up to version %d (upgrade mqb to the release that wrote it)",
		e.What, e.Stored, e.Known)
}

// Check returns a *TooNewError if stored is above known. State without a version has version 1,
// and may be passed as 0.
func Check(what string, stored, known int) error {
	if stored > known {
		return &TooNewError{What: what, Stored: stored, Known: known}
	}

	return nil
}
