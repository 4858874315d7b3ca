// Package restored notices that one of several outputs has lost commits, as after a restore or a failover.
//
// Each output commits a position before the route's record passes it. So an output with an earlier position went back.
package restored

import "github.com/mqbridge/mqb/checkpoint"

// IsBehind reports whether a leg that the route's record lists went back. It is false if an operator has moved the route
// or has adopted the leg's record. Legs without Input are from a build that didn't keep this order.
func IsBehind(ofRoute checkpoint.Record, leg checkpoint.Leg, ofLeg checkpoint.Record) bool {
	return leg.Input != "" && !leg.Removed && !ofRoute.WasSet && !ofLeg.WasSet && ofLeg.Position.Compare(ofRoute.Position) < 0
}
