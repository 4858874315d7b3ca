// Package hook marks points at which tests freeze, kill or modify the process. Its functions do nothing
// unless the program links the package armed, which needs the build tag mqbhooks.
//
// This package has no build tag, so that programs with and without hooks share nearly all compiled code.
package hook

// Armed acts at the points. It is set before main starts, and is nil in a release.
var Armed interface {
	At(point string)
	Disabled(guard string) bool
	Fault(device string) error
}

// At marks a point between two steps of a protocol.
func At(point string) {
	if Armed != nil {
		Armed.At(point)
	}
}

// Disabled reports whether a test disabled the named guard.
func Disabled(guard string) bool { return Armed != nil && Armed.Disabled(guard) }

// Fault returns the error that a test injects for a device.
func Fault(device string) error {
	if Armed == nil {
		return nil
	}

	return Armed.Fault(device)
}
