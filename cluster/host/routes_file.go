package host

import (
	"strings"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/events"
)

// routesFileError is the kind of the event for a route file that was not applied.
const routesFileError events.Kind = "routes_file_error"

// ReportRoutesFile shows the state of the node's route file in doctor, and its errors in the events. Call
// it only if the state has changed.
func (n *Node) ReportRoutesFile(file api.RoutesFile) {
	n.routesFile.Store(&file)
	if len(file.Errors) > 0 {
		text, _, _ := strings.Cut(file.Errors[0], "\n")
		n.member.Events().Add(events.Event{Kind: routesFileError, Text: "--routes not applied: " + text})
	}
}
