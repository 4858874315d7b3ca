// Package api implements the HTTP API of a node: JSON under /v1, and /healthz, /readyz and
// /metrics. Any node can answer for the whole cluster, since the data is in the coordinator.
//
// This package is the server: routes, handlers, authentication and calls to other nodes. The rest is in packages
// below internal/: wire, view, words, redact, doctor and metrics. aliases.go gives their public names.
package api
