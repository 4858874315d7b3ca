package cdc

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// FollowsColumns reports whether an output adds the new columns of a source. A new column with a default then counts as
// Converted: the log has no changes for the existing rows, so the output would show NULL for them.
func FollowsColumns(spec *route.Spec) bool {
	return slices.ContainsFunc(spec.Outputs(), func(leg route.OutputLeg) bool { return leg.Endpoint.SinkCapabilities().AddsColumns })
}
