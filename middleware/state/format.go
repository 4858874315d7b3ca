package state

import (
	"context"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
)

const (
	// format is the version of the keys and values in a table. A release that changes their meaning
	// must raise it, and store it under formatKey. A table without that key has version 1.
	format    = 1
	formatKey = "mqb:format"
)

// checkFormat refuses a table that a newer release has written.
func checkFormat(ctx context.Context, store Store) error {
	values, err := store.Load(ctx, []string{formatKey})
	if err != nil || values[formatKey].Data == nil {
		return err
	}

	stored, err := strconv.Atoi(string(values[formatKey].Data))
	if err != nil {
		return fmt.Errorf("load the state: another program wrote the key %s (delete it)", formatKey)
	}

	return stateformat.Check("the state of the step", stored, format)
}
