package words

import (
	"cmp"
	"fmt"
	"math"

	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

const (
	// raiseFactor is how much higher a setting is advised.
	raiseFactor = 4
	// usualBatchSize is the default of batch_size. Larger batches rarely save much.
	usualBatchSize = 1024

	applyPlain = "run `mqbctl apply FILE`"
	// applyKeeping is for a key of an endpoint. A plain apply refuses each change there.
	applyKeeping = "run `mqbctl apply FILE --position keep`"
)

var waitedFor = [len(bottleneck.Kinds)]string{
	bottleneck.Input: "its input", bottleneck.Steps: "its steps", bottleneck.Output: "its output",
	bottleneck.Connection: "a connection to its database", bottleneck.Memory: bottleneck.Memory.String(), bottleneck.Limiter: "its limiter",
}

// Backlog is what the nodes report about a route that is behind.
type Backlog struct {
	*Tuning
	Shares map[string]float64
	// Node has most of the partitions that are behind, and There is its report.
	Node  string
	There lease.RouteWaits
	// IsStarved means that the node has no CPU to spare, and that the route uses much of it.
	IsStarved bool
	// CanSpread means that another node could take some of these partitions.
	CanSpread bool
}

// Describe returns the sentences of a bottleneck. lacksCPUs reports whether the whole cluster could use more nodes.
func (b *Backlog) Describe(kind bottleneck.Kind, lacksCPUs func() bool) (sentence, next string, nodeHelps bool) {
	sentence = fmt.Sprintf("The route is behind, and waits for %s %s of the time.", waitedFor[kind], wording.Percent(b.Shares[kind.String()]))

	// Each node has its own connections, memory and CPUs.
	switch {
	case kind == bottleneck.Limiter || kind == bottleneck.Connection || !b.IsStarved:
		next, nodeHelps = b.advise(kind), b.CanSpread && (kind == bottleneck.Connection || kind == bottleneck.Memory)
	case b.CanSpread && lacksCPUs():
		return sentence, "Add a node, since " + b.Node + " has no CPU to spare.", true
	default:
		next = "Give " + b.Node + " more CPUs, since it has none to spare."
	}

	if nodeHelps {
		return sentence, next + " Another node would help too.", true
	}

	return sentence, next + " Another node wouldn't help.", false
}

// advise returns the change for a bottleneck that isn't the CPU. None of them moves a position.
func (b *Backlog) advise(kind bottleneck.Kind) string {
	switch stage := b.There.NeedsConnections; {
	case kind == bottleneck.Limiter:
		return "If the output can take more, raise messages_per_second of the limiter, and " + applyPlain + "."
	case kind == bottleneck.Memory:
		return "If the output can take more at once, start " + b.Node + " with a higher --memory."
	case kind == bottleneck.Connection && b.connections[stage].name != "":
		return "If the database has room, " + b.connections[stage].raise(" of the "+stage, applyKeeping)
	case kind == bottleneck.Connection:
		return "Give the route's checkpoint_store, or the store of its steps, a faster or less busy database."

	case kind == bottleneck.Steps && b.addsWorkers:
		return "Give " + b.Node + " more CPUs, since the steps only compute."
	case kind == bottleneck.Steps && b.serialStep == "" && b.workers < maxWorkers:
		return Capitalize(limitKey{"concurrency", b.workers, maxWorkers}.raise(" of the route", applyPlain))

	case kind == bottleneck.Output && b.requests.name != "" && b.requests.value < b.batchSize:
		return "If the service has room, " + b.requests.raise(" of the output", applyKeeping)
	case kind == bottleneck.Output && b.writesBatches && b.batchSize < usualBatchSize:
		return Capitalize(limitKey{"batch_size", b.batchSize, usualBatchSize}.raise(" of the route", applyPlain))

	case b.consumers > 0:
		return "If the order of the records doesn't matter, " + limitKey{"partitions", b.consumers, maxConsumers}.raise(" of the route", applyPlain)
	case kind != bottleneck.Steps:
		return "Make the system of the " + kind.String() + " faster, or the network to it."
	case b.serialStep != "":
		return "Make the slowest step faster. The step " + b.serialStep + " takes one batch at a time, so concurrency has no effect."
	}

	return "Make the slowest step faster."
}

// raise returns the advice to raise the key, from the verb on.
func (k limitKey) raise(owner, apply string) string {
	return fmt.Sprintf("raise %s%s from %d to %d, and %s.", k.name, owner, k.value, min(raiseFactor*k.value, cmp.Or(k.most, math.MaxInt)), apply)
}
