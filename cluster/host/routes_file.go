package host

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/events"
)

// routesFileError is the kind of the event for a route file that was not applied.
const routesFileError events.Kind = "routes_file_error"

// driftTimeout keeps a slow coordinator from delaying the other checks of doctor.
const driftTimeout = time.Second

// appliedFile is the outcome of the last try to apply the node's route file.
type appliedFile struct {
	status  api.RoutesFile
	results []catalog.Result
}

// ReportRoutesFile shows the state of the node's route file in doctor, and new errors in the events. results
// are those of Catalog.ApplyOnce.
func (n *Node) ReportRoutesFile(status api.RoutesFile, results []catalog.Result) {
	last := n.routesFile.Swap(&appliedFile{status, results})
	if len(status.Errors) > 0 && (last == nil || !slices.Equal(last.status.Errors, status.Errors)) {
		text, _, _ := strings.Cut(status.Errors[0], "\n")
		n.member.Events().Add(events.Event{Kind: routesFileError, Text: "--routes not applied: " + text})
	}
}

// routesFileNow compares the file with the routes as they are now. It returns nil without --routes.
func (n *Node) routesFileNow(ctx context.Context) *api.RoutesFile {
	file := n.routesFile.Load()
	if file == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, driftTimeout)
	defer cancel()

	status := file.status
	if drift, err := n.catalog.Drift(ctx, file.results); err == nil { // doctor has its own check of the coordinator
		status.Skipped = drift
	}

	return &status
}
