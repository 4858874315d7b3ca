package resume

import "github.com/mqbridge/mqb/checkpoint"

// LegWentBack reports whether a leg that the route's record lists has lost commits, as after a restore or a failover.
// Each output commits a position before the route's record passes it, so one with an earlier position went back.
//
// It is false if an operator has moved the route or has adopted the leg's record.
// Legs without Input are from a build that didn't keep this order.
func LegWentBack(ofRoute checkpoint.Record, leg checkpoint.Leg, ofLeg checkpoint.Record) bool {
	return leg.Input != "" && !leg.Removed && !ofRoute.WasSet && !ofLeg.WasSet && ofLeg.Position.Compare(ofRoute.Position) < 0
}
