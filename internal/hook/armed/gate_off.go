//go:build mqbnofence

package armed

// gateDisabled is true in the build that must lose records.
const gateDisabled = true
