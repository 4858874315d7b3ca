package wire

import (
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/lease"
)

// Verdict is the result of a check.
type Verdict string

const (
	VerdictOK   Verdict = "ok"
	VerdictWarn Verdict = "warn"
	VerdictFail Verdict = "fail"
)

// Check is the result of one check.
type Check struct {
	Verdict Verdict `json:"verdict"`
	// Check is the name of the check. Names are stable.
	Check string `json:"check"`
	// Subject is the node, route or store, "" for the cluster.
	Subject string `json:"subject,omitempty"`
	Detail  string `json:"detail"`
	// Advice says what to do; "" if nothing is wrong.
	Advice string `json:"advice,omitempty"`
}

// Report is the answer of GET /v1/doctor.
type Report struct {
	Checks []Check `json:"checks"`
	// Failed and Warned are the numbers of checks with that verdict.
	Failed int `json:"failed"`
	Warned int `json:"warned"`
}

// Vitals are measurements that a node takes of itself.
type Vitals struct {
	Node    string    `json:"node"`
	Version string    `json:"version"`
	Time    time.Time `json:"time"` // by its wall clock
	// NotReady is why the node is not ready; "" if it is.
	NotReady string        `json:"not_ready,omitempty"`
	Lease    lease.Margins `json:"lease"`
	// Write is how long a small write to the coordinator took. If it failed, WriteError is
	// set instead.
	Write      time.Duration `json:"write"`
	WriteError string        `json:"write_error,omitempty"`
	// Commits is how many commits per second the node's partitions make in the coordinator.
	Commits float64 `json:"commits"`
	// Writes has the routes whose partitions keep writing on the node. It may be nil, and is a pointer so that
	// Vitals stays comparable.
	Writes *map[string]WriteRates `json:"writes,omitempty"`
	// DiskFree and DiskTotal are bytes of the file system of DataDir; 0 if unknown.
	DataDir   string `json:"data_dir"`
	DiskFree  uint64 `json:"disk_free"`
	DiskTotal uint64 `json:"disk_total"`
	// RoutesFile is nil without --routes.
	RoutesFile *RoutesFile `json:"routes_file,omitempty"`
	// Panics is nil if the node doesn't count them.
	Panics *actors.Panics `json:"panics,omitempty"`
}

// RoutesFile says what became of the --routes file of a node.
type RoutesFile struct {
	Path string `json:"path"`
	// Errors say why the file, or some of its routes, could not be applied.
	Errors []string `json:"errors,omitempty"`
	// Skipped names the routes that differ from the file on purpose, each with its reason.
	Skipped []string `json:"skipped,omitempty"`
}

// WriteRates says how much a route has recently written per second.
type WriteRates struct {
	Records   float64 `json:"records"`
	Commits   float64 `json:"commits"`
	Parts     float64 `json:"parts"`
	PartBytes float64 `json:"part_bytes"`
	// CommitsAtEnd are the commits of partitions that were then at the end of their input, such as files that grow.
	CommitsAtEnd float64 `json:"commits_at_end"`
}
