package lease

// Loads is the prefix of Load.
func (k Keys) Loads() string { return k.prefix + "loads/" }

// Load holds a Load, bound to the node's lease.
func (k Keys) Load(node string) string { return k.Loads() + escapeName(node) }

// Load says how many CPUs a node has, and what it uses them for. It is written together with a Pulse, and only
// if it has changed. Nodes of older releases have none.
type Load struct {
	Capacity float64 `json:"capacity"`
	// Overhead is what the node uses apart from Routes.
	Overhead float64 `json:"overhead,omitempty"`
	// Routes has the partitions by route and id. Idle ones are left out.
	Routes map[string]map[string]PartitionLoad `json:"routes,omitempty"`
	// Waits has the routes of which partitions are behind. Nodes of older releases have none.
	Waits map[string]RouteWaits `json:"waits,omitempty"`
}

// RouteWaits says what the partitions of a route have lately waited for, if they are behind.
type RouteWaits struct {
	Generation uint64 `json:"generation"`
	// Partitions counts those that are behind.
	Partitions int `json:"partitions"`
	// Shares divides their time among input, steps, output, connection, memory and limiter.
	Shares map[string]float64 `json:"shares"`
	// NeedsConnections is input, steps or output, whichever has waited most for a connection, or "".
	NeedsConnections string `json:"needs_connections,omitempty"`
}

// PartitionLoad is the recent average of one partition.
type PartitionLoad struct {
	CPU float64 `json:"cpu,omitempty"`
	// Writing is the share of the time in which the output had a call to answer. Only nodes of older releases read it.
	Writing float64 `json:"writing,omitempty"`
	// Unresumable means that the partition is in a copy that would start again on another node.
	Unresumable bool `json:"unresumable,omitempty"`
}

// Used returns the number of CPUs that the node uses.
func (l Load) Used() float64 {
	used := l.Overhead
	for _, partitions := range l.Routes {
		for _, partition := range partitions {
			used += partition.CPU
		}
	}

	// After a move, the averages of the partitions cover different times.
	return min(used, l.Capacity)
}
