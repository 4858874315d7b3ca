// Package mqb is a message bridge that runs on a cluster of nodes. A route reads one input, runs
// middlewares and writes to its outputs. It keeps the strongest delivery guarantee that its endpoints
// allow.
//
// The commands are cmd/mqbd (a node) and cmd/mqbctl (the operator's tool).
package mqb
