// Package stateformat refuses state that a newer release stored. Each kind of state declares the
// version of its format next to the code that reads it:
//
//   - a route and its older generations: the key format
//   - message ids, also in __mqb_inbox: id_format of the route
//   - the keys of the coordinator: /mqb/CLUSTER/format
//   - the raft directory: each snapshot and log entry
//   - a backup: its first 8 bytes
//   - checkpoint records, manifests and receipts of parts: the key v
//   - the schema of a Parquet or Avro output: its first byte
//   - the state of deduplication and aggregate: the key mqb:format
//   - the id of a copy: copy-HASH, and later copy-v2-HASH
package stateformat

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
