// Package api implements the HTTP API of a node: JSON under /v1, and /healthz, /readyz and
// /metrics. Any node can answer for the whole cluster, since the data is in the coordinator.
//
// This package is the server: routes, handlers, authentication and calls to other nodes. The rest is in packages
// below internal/, and aliases.go gives their public names:
//
//   - wire has the requests, answers and errors.
//   - view turns the coordinator's keys into the answers about leases, nodes and routes.
//   - words has the words for states, and the sentences for troubles and bottlenecks.
//   - redact keeps the values of records from the role read and from the metrics.
//   - doctor has the checks of mqbctl doctor.
//   - metrics serves /metrics.
package api
