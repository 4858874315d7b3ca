//go:build !servers

package harness

const hasServers = false
