//go:build !servers

package harness

const hasServersTag = false
