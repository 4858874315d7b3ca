//go:build !mqbnofence

package armed

const gateDisabled = false
