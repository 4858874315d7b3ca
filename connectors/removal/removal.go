// Package removal names the types that tell an output which rows it may delete. An output gets them in
// connectors.Claim, and applies them through changes.Reader.
package removal

import "github.com/mqbridge/mqb/internal/rows/deleteguard"

type (
	// Run is what one run knows about removals.
	Run = deleteguard.Run
	// Output describes the way to one output.
	Output = deleteguard.Output
	// Capture says whether the input captures the table of an output.
	Capture = deleteguard.Capture
	// Guard has tests that all rows of a route pass.
	Guard = deleteguard.Guard
	// Test says that a field has one of some values, or none of them.
	Test = deleteguard.Test
)
