package resume

// Start refines where a partition without a position begins.
type Start int

const (
	// Usual leaves that to the rest of the claim.
	Usual Start = iota
	// AfterCopies begins after the last record that the route's output has too. Only an input whose config allows it gets this.
	AfterCopies
	// OnlySince leaves out each record that is older than the claim's Since, also after the first one that isn't.
	OnlySince
)
