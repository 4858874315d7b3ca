package route

// The config of a type may implement these interfaces. Assert each at compile time, because a method with a wrong
// name or signature is never called:
//
//	var _ route.CSVReporter = (*Config)(nil)

// KeyNoter is a config that must tell the keys that the user wrote from defaults.
type KeyNoter interface {
	// NoteKey is called for each key that has a value.
	NoteKey(key string)
}

// EmptyKeyNoter is a config that must tell an empty key from a missing one.
type EmptyKeyNoter interface {
	// NoteEmptyKey is called for each key without a value. isVariable says that a variable was empty.
	NoteEmptyKey(key string, isVariable bool)
}

// CSVReporter is the config of an endpoint that may have the format CSV, where the order of fields matters.
type CSVReporter interface{ IsCSV() bool }

// RawReporter is the config of an output that may write payloads without escapes.
type RawReporter interface{ IsRaw() bool }

// BlankLineReporter is the config of an input that may treat blank lines as records.
type BlankLineReporter interface{ HasBlankLines() bool }

// NotationReporter is the config of an input whose keys say how numbers and dates are written.
type NotationReporter interface {
	// NotationKeys returns the keys that are set, and have an effect only on outputs with typed columns.
	NotationKeys() []string
}

// LoopDetector is the config of an input that might read what an output writes.
type LoopDetector interface {
	// Reads gets the config of an output, of any type.
	Reads(output any) bool
}

// OutputChecker is the config of a direct input that can't copy to every output of its type.
type OutputChecker interface{ CheckOutput(output any) error }

// InputLister is the config of an input that consists of other inputs.
type InputLister interface{ Inputs() []InputEndpoint }

// RowUnpacker is the config of a middleware that takes rows apart. See Spec.MayKeepLineBreaks.
type RowUnpacker interface{ UnpacksRows() }
