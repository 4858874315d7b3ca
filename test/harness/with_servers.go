//go:build servers

package harness

const hasServers = true
