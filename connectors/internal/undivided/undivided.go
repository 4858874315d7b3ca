// Package undivided has the common values of route.SourceCapabilities.IgnoresPartitions.
package undivided

// These say why the route's key partitions has no effect on an input.
const (
	Subscriber = "each subscriber would get all messages"
	Listener   = "each node listens, and is one partition"
)
