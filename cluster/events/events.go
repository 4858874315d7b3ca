// Package events keeps recent events of a node for display. No decision depends on
// them, and they end with the process.
package events

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// Kind is the type of an event. The values are part of the API. Partition events use
// the kinds of package actors.
type Kind string

const (
	NodeJoined Kind = "node_joined"
	NodeLeft   Kind = "node_left"
	// OwnershipRemoved: the scheduler removed the ownership of a node that is gone or
	// wedged.
	OwnershipRemoved Kind = "taken_away"
	Scheduler        Kind = "scheduler"
	// Moved: the scheduler assigned a partition to another node. The text says why.
	Moved Kind = "moved"
)

// Event is a change of the cluster, or of a partition.
type Event struct {
	// Node and Instance name the process that recorded the event. Seq numbers the
	// events of that process from 1.
	Node     string `json:"node"`
	Instance string `json:"instance"`
	Seq      uint64 `json:"seq"`
	// Time is from the clock of Node, and only for display (invariant 7).
	Time      time.Time `json:"time"`
	Kind      Kind      `json:"kind"`
	Route     string    `json:"route,omitempty"`
	Partition string    `json:"partition,omitempty"`
	Epoch     uint64    `json:"epoch,omitempty"`
	// Subject names the node and instance that joined or left. All nodes record such an
	// event, and clients use Subject to show it once.
	Subject string `json:"subject,omitempty"`
	Text    string `json:"text"`
	// Cause is the outline of a failure, for those who may not see Text.
	Cause cause.Cause `json:"cause,omitzero"`
}

// RingSize is the capacity of a Ring, about 300 KiB (invariant 8).
const RingSize = 1024

// Ring keeps the last events of one process. Safe for concurrent use.
type Ring struct {
	node, instance string

	mu     sync.Mutex
	seq    uint64
	events []Event // up to RingSize; event seq is at (seq-1) % RingSize
}

// NewRing returns an empty ring.
func NewRing(node, instance string) *Ring { return &Ring{node: node, instance: instance} }

// Add appends an event. It sets Node, Instance and Seq, and Time if it is zero.
func (r *Ring) Add(event Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if event.Time.IsZero() {
		event.Time = time.Now()
	}

	event.Time = event.Time.UTC().Truncate(time.Millisecond)
	r.seq++
	event.Node, event.Instance, event.Seq = r.node, r.instance, r.seq
	if len(r.events) < RingSize {
		r.events = append(r.events, event)
		return
	}

	r.events[(event.Seq-1)%RingSize] = event
}

// After returns the events after the cursor, oldest first.
func (r *Ring) After(cursor Cursor) []Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	var seen uint64
	if at := cursor[r.node]; at.Instance == r.instance {
		seen = min(at.Seq, r.seq)
	}

	seen = max(seen, r.seq-uint64(len(r.events)))
	out := make([]Event, 0, r.seq-seen)
	for seq := seen + 1; seq <= r.seq; seq++ {
		out = append(out, r.events[(seq-1)%RingSize])
	}

	return out
}

// Cursor has the last event of each node that a reader has seen.
type Cursor map[string]Position

// Position identifies an event of a process.
type Position struct {
	Instance string
	Seq      uint64
}

// See moves the cursor past the events.
func (c Cursor) See(list []Event) {
	for _, event := range list {
		if at := c[event.Node]; at.Instance != event.Instance || at.Seq < event.Seq {
			c[event.Node] = Position{event.Instance, event.Seq}
		}
	}
}

// Summary describes an event in one line, without time and node.
func (e Event) Summary() string {
	var text strings.Builder
	if e.Partition != "" {
		fmt.Fprintf(&text, "%s/%s: ", e.Route, e.Partition)
	} else if e.Route != "" {
		text.WriteString(e.Route + ": ")
	}

	text.WriteString(strings.ReplaceAll(string(e.Kind), "_", " "))
	if e.Epoch > 0 {
		fmt.Fprintf(&text, " (epoch %d)", e.Epoch)
	}

	if e.Text != "" {
		text.WriteString(": " + e.Text)
	}

	return text.String()
}
