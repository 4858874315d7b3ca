//go:build servers

package harness

const hasServersTag = true
