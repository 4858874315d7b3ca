package lease

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// Keys returns the keys of one cluster in the coordinator. Names of routes, partitions
// and nodes are path-escaped, so a partition may be called "2026/orders.csv".
type Keys struct{ prefix string }

// NewKeys returns the keys of a cluster.
func NewKeys(cluster string) Keys { return Keys{prefix: "/mqb/" + escapeName(cluster) + "/"} }

func escapeName(s string) string { return url.PathEscape(s) }

// Prefix returns the common prefix of all keys.
func (k Keys) Prefix() string { return k.prefix }

// ClusterUID holds the random id of the cluster. It is written once.
func (k Keys) ClusterUID() string { return k.prefix + "uid" }

// Format holds the KeysFormat of the cluster as a decimal number. Without it, the version is 1.
func (k Keys) Format() string { return k.prefix + "format" }

// Nodes is the prefix of Node.
func (k Keys) Nodes() string { return k.prefix + "nodes/" }

// Node holds a Node, bound to the node's lease.
func (k Keys) Node(node string) string { return k.Nodes() + escapeName(node) }

// Cordons is the prefix of Cordon.
func (k Keys) Cordons() string { return k.prefix + "cordons/" }

// Cordon holds an operator's order for a node (drain or exclude). The node need not be
// running.
func (k Keys) Cordon(node string) string { return k.Cordons() + escapeName(node) }

// Pins is the prefix of all pins, or of one route's.
func (k Keys) Pins(route ...string) string { return k.routePrefix("pins/", route) }

// Pin holds a Pin, an operator's choice of the node for a partition.
func (k Keys) Pin(route, p string) string { return k.Pins(route) + escapeName(p) }

// Routes is the prefix of Route.
func (k Keys) Routes() string { return k.prefix + "routes/" }

// Route holds a Route.
func (k Keys) Route(route string) string { return k.Routes() + escapeName(route) }

// Partitions is the prefix of all partitions, or of one route's.
func (k Keys) Partitions(route ...string) string { return k.routePrefix("partitions/", route) }

// Partition holds a Partition.
func (k Keys) Partition(route, p string) string { return k.Partitions(route) + escapeName(p) }

// Splits is the prefix of a route's Split keys.
func (k Keys) Splits(routeUID string) string {
	return k.prefix + "splits/" + escapeName(routeUID) + "/"
}

// Split holds a list of Partition: how a source has divided its data. It is written once.
func (k Keys) Split(routeUID, name string) string { return k.Splits(routeUID) + escapeName(name) }

// Assignments is the prefix of all assignments, or of one route's.
func (k Keys) Assignments(route ...string) string { return k.routePrefix("assignments/", route) }

// Assignment holds an Assignment, made by the scheduler.
func (k Keys) Assignment(route, p string) string { return k.Assignments(route) + escapeName(p) }

// Owners is the prefix of all owners, or of one route's.
func (k Keys) Owners(route ...string) string { return k.routePrefix("owners/", route) }

// Owner holds an Owner, bound to the node's lease.
func (k Keys) Owner(route, p string) string { return k.Owners(route) + escapeName(p) }

// Epoch holds the epoch counter of a partition as a decimal number. It is never
// deleted.
func (k Keys) Epoch(routeUID, p string) string {
	return k.prefix + "epochs/" + escapeName(routeUID) + "/" + escapeName(p)
}

// History holds a History, the last runs of a partition.
func (k Keys) History(routeUID, p string) string { return k.Histories(routeUID) + escapeName(p) }

// Histories is the prefix of a route's History and Refusals keys.
func (k Keys) Histories(routeUID string) string { return k.AllHistories() + escapeName(routeUID) + "/" }

// AllHistories is the prefix of the Histories of all routes.
func (k Keys) AllHistories() string { return k.prefix + "history/" }

// Probe is a key to which a node writes when it measures the coordinator's latency.
func (k Keys) Probe(node string) string { return k.prefix + "probe/" + escapeName(node) }

// Claimed holds a Claimed, the mark below which a partition's checkpoint record must
// not fall.
func (k Keys) Claimed(routeUID, p, leg string) string {
	return k.ClaimedBy(routeUID) + escapeName(p) + "/" + escapeName(leg)
}

// ClaimedBy is the prefix of a route's Claimed marks.
func (k Keys) ClaimedBy(routeUID string) string {
	return k.allClaimed() + escapeName(routeUID) + "/"
}

func (k Keys) allClaimed() string { return k.prefix + "claimed/" }

// Statuses is the prefix of Status.
func (k Keys) Statuses() string { return k.prefix + "status/" }

// Status holds a NodeStatus, bound to the node's lease.
func (k Keys) Status(node string) string { return k.Statuses() + escapeName(node) }

// Scheduler holds a Leader, bound to the leader's lease.
func (k Keys) Scheduler() string { return k.prefix + "scheduler" }

// SchedulerTerm holds the term counter as a decimal number. It is never deleted.
func (k Keys) SchedulerTerm() string { return k.prefix + "scheduler-term" }

// Checkpoints is the prefix of the checkpoint store in the coordinator.
func (k Keys) Checkpoints() string { return k.prefix + "checkpoints/" }

func (k Keys) routePrefix(kind string, route []string) string {
	if len(route) == 0 {
		return k.prefix + kind
	}

	return k.prefix + kind + escapeName(route[0]) + "/"
}

// SplitPartition returns the route and the partition of a key of Partitions,
// Assignments, Owners or Pins.
func (k Keys) SplitPartition(key string) (route, p string, ok bool) {
	rest, ok := strings.CutPrefix(key, k.prefix)
	if !ok {
		return "", "", false
	}

	parts := strings.Split(rest, "/")
	if len(parts) != 3 {
		return "", "", false
	}

	route, err1 := url.PathUnescape(parts[1])
	p, err2 := url.PathUnescape(parts[2])
	return route, p, err1 == nil && err2 == nil
}

// SplitName returns the node or route of a key of Nodes, Cordons, Routes or Statuses.
func (k Keys) SplitName(key string) (name string, ok bool) {
	slash := strings.LastIndexByte(key, '/')
	if slash < 0 {
		return "", false
	}

	name, err := url.PathUnescape(key[slash+1:])
	return name, err == nil && name != ""
}

// Node describes a member of the cluster.
type Node struct {
	Name     string            `json:"name"`
	Instance string            `json:"instance"` // random, new at each start
	Address  string            `json:"address"`  // host:port for other nodes
	Version  string            `json:"version"`
	Labels   map[string]string `json:"labels,omitempty"`
	Started  time.Time         `json:"started"` // for display only; never compared
	// Leaving means that the process is shutting down and takes no more partitions.
	Leaving bool `json:"leaving,omitempty"`
	// Types are the endpoints and middlewares of the node's program. Older releases leave it empty.
	Types []string `json:"types,omitempty"`
	// ReadsPages means that the node can read a NodeStatus with Pages. Older releases can't.
	ReadsPages bool `json:"reads_pages,omitempty"`
	// Retires means that the node knows partitions that sleep, and those that are removed from it. Older releases don't.
	Retires bool `json:"retires,omitempty"`
}

// Cordon is an operator's order for a node.
type Cordon struct {
	// Drain keeps new partitions away and moves the existing ones to other nodes.
	Drain bool `json:"drain"`
	// Exclude keeps new partitions away if another node can run them. Existing ones
	// stay.
	Exclude bool `json:"exclude,omitempty"`
	// Routes limits Exclude to these routes, by name. The values are the uids, since a
	// new route may get the same name.
	Routes map[string]string `json:"routes,omitempty"`
	Since  time.Time         `json:"since"`
}

// Empty reports whether there is no order.
func (c Cordon) Empty() bool { return !c.Drain && !c.Exclude && len(c.Routes) == 0 }

// Pin is an operator's order to run a partition on a node, as long as the node can run
// it.
type Pin struct {
	Node  string    `json:"node"`
	Since time.Time `json:"since"` // for display only
}

// Route is a route of the cluster. Spec is its normalized YAML (the value below its
// name in the routes map).
type Route struct {
	// Format is the RouteFormat of Spec and Older, and IDFormat the message.IDFormat of the route's
	// messages. Both are set when the route is created, and a change keeps them. 0 means 1, but see HasFirstDefaults.
	Format   int `json:"format,omitempty"`
	IDFormat int `json:"id_format,omitempty"`

	UID        string `json:"uid"`
	Series     string `json:"series"`
	Generation uint64 `json:"generation"`
	Spec       string `json:"spec"`
	// ListedSince is the first generation of the spec with which this series began. A partition that only an earlier
	// one has listed doesn't run, since it may belong to another input, which would be read again.
	ListedSince uint64 `json:"listed_since,omitempty"`
	// Change says where Spec comes from. Older releases drop it when they write the route.
	Change Change `json:"change,omitzero"`
	// Older holds the specs of earlier generations that a checkpoint record may still refer to.
	Older  map[uint64]string `json:"older,omitempty"`
	Paused bool              `json:"paused,omitempty"`
	// FormerOutput is the route.Endpoint.TargetFingerprint of the output that was the only one before
	// others were added, or "". It keeps the ids of its messages and its inbox.
	FormerOutput string `json:"former_output,omitempty"`
	// Rewound means that the route was reset. Partitions without a position are then read from
	// their beginning, even if the input would start at its end.
	Rewound bool `json:"rewound,omitempty"`
	// RewoundPartitions were reset one by one.
	RewoundPartitions []string `json:"rewound_partitions,omitempty"`
	// Since is the time at which the partitions of this series start, or zero. It is written together
	// with Series, so no run can start anywhere else. It is stored in Spec: see sinceKey.
	Since time.Time `json:"-"`
	// AfterCopies means that the partitions of this series start after the last record that the output has too. It is stored like Since.
	AfterCopies bool `json:"-"`
	// Restarts counts how often an operator has moved each partition. A run is fenced by that, but an
	// idle one would not notice until its next commit.
	Restarts map[string]uint64 `json:"restarts,omitempty"`
	// Runs is zero unless the route has a schedule.
	Runs Runs `json:"runs,omitzero"`
}

// IsRewound reports whether the partition was reset, alone or with the route.
func (r *Route) IsRewound(partition string) bool {
	return r.Rewound || slices.Contains(r.RewoundPartitions, partition)
}

// Partition is a part of a route's input that one node reads.
type Partition struct {
	ID string `json:"id"`
	// Node is the node that a node-local partition is on; empty for shared ones.
	Node string `json:"node,omitempty"`
	// Weight is the partition's share in the balance of the nodes; 0 means 1.
	Weight int `json:"weight,omitempty"`
	// Attributes are values that the source stored for its own use. It gets them back
	// at Open.
	Attributes map[string]string `json:"attributes,omitempty"`
	// PartSource and PartNumber are used in the names of output parts.
	PartSource string `json:"part_source,omitempty"`
	PartNumber int    `json:"part_number,omitempty"`
	// Late means that the partition was found after the first ones of the route, or has lost its
	// position. It is read from its beginning.
	Late bool `json:"late,omitempty"`
	// Generation is the generation of the route whose source listed the partition. If
	// the source of a later generation does not list it, it no longer belongs to the
	// route.
	Generation uint64 `json:"generation,omitempty"`
	// Asleep is nil unless the partition sleeps. It then needs no node.
	Asleep *Sleep `json:"asleep,omitempty"`
}

// Assignment says on which node the scheduler wants a partition. The node may not own
// it yet.
type Assignment struct {
	Node string `json:"node"`
	// Term is the term of the scheduler that wrote it.
	Term int64 `json:"term"`
	// Generation is the generation of the route for which it was planned.
	Generation uint64 `json:"generation"`
}

// Owner says which node owns a partition.
type Owner struct {
	Node       string `json:"node"`
	Instance   string `json:"instance"`
	Epoch      uint64 `json:"epoch"`
	Generation uint64 `json:"generation"`
}

// Claimed is the claimed mark of a checkpoint record. If a claim finds an older record,
// the store lost data.
type Claimed struct {
	Store   string `json:"store"`
	Epoch   uint64 `json:"epoch"`
	Version uint64 `json:"version"`
	// Series is that of the run that wrote the mark, or "".
	Series string `json:"series,omitempty"`
}

// Leader is the elected scheduler.
type Leader struct {
	Node string `json:"node"`
	Term int64  `json:"term"`
}

// State is the state of a partition.
type State string

const (
	StateUnassigned  State = "unassigned"
	StateAcquiring   State = "acquiring"
	StateClaiming    State = "claiming"
	StateOpening     State = "opening"
	StateRunning     State = "running"
	StateSuspended   State = "suspended"
	StateDraining    State = "draining"
	StateQuarantined State = "quarantined"
	StateWedged      State = "wedged"
	StatePaused      State = "paused"
	StateDone        State = "done"
	// StateScheduled is the state between two runs of a schedule. Only the API shows it.
	StateScheduled State = "scheduled"
)

// Counters are the counters of invariant 4, summed since the node acquired the
// partition: Read = Written + Covered + Filtered + Deduplicated + DeadLettered +
// Dropped + Returned + records in flight.
type Counters struct {
	Read         int64 `json:"read"`
	Written      int64 `json:"written"`
	Covered      int64 `json:"covered"`
	Filtered     int64 `json:"filtered"`
	Deduplicated int64 `json:"deduplicated"`
	DeadLettered int64 `json:"dead_lettered"`
	Dropped      int64 `json:"dropped"`
	Returned     int64 `json:"returned"`
	// Unmatched counts messages that no case of a switch took. Their records also have one of the other results.
	Unmatched int64 `json:"unmatched,omitempty"`
}

// Add returns the sum of two counters.
func (n Counters) Add(other Counters) Counters {
	return Counters{
		Read: n.Read + other.Read, Written: n.Written + other.Written, Covered: n.Covered + other.Covered,
		Filtered: n.Filtered + other.Filtered, Deduplicated: n.Deduplicated + other.Deduplicated,
		DeadLettered: n.DeadLettered + other.DeadLettered, Dropped: n.Dropped + other.Dropped, Returned: n.Returned + other.Returned,
		Unmatched: n.Unmatched + other.Unmatched,
	}
}

// InFlight returns the number of records that were read and are not finished.
func (n Counters) InFlight() int64 {
	return n.Read - n.Written - n.Covered - n.Filtered - n.Deduplicated - n.DeadLettered - n.Dropped - n.Returned
}

// PartitionStatus is the status of a partition, as reported by a node that owns it or
// tries to acquire it.
type PartitionStatus struct {
	Route     string    `json:"route"`
	Partition string    `json:"partition"`
	State     State     `json:"state"`
	Epoch     uint64    `json:"epoch"`
	Position  string    `json:"position"`           // sort key of the durable position, readable form
	Lag       int64     `json:"lag"`                // unread records, or bytes if the source counts bytes; -1 unknown
	LagSince  time.Time `json:"lag_since,omitzero"` // when the oldest unread record was written, by the source's clock
	Guarantee string    `json:"guarantee"`
	Since     time.Time `json:"since"` // of the state
	Error     string    `json:"error,omitempty"`
	NextTry   time.Time `json:"next_try,omitzero"`
	Counters  Counters  `json:"counters"`
	// FailingSince is when the partition began to fail, also on another node; zero if it works.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Cause says why the partition fails or waits. It stays during retries.
	Cause cause.Cause `json:"cause,omitzero"`
	// WaitingSince is the start of a call that is late, but hasn't failed.
	WaitingSince time.Time `json:"waiting_since,omitzero"`
	// Waits says why the input has data that isn't read yet, and what to do.
	Waits string `json:"waits,omitempty"`
	// Legs are the outputs of a route that has several.
	Legs []LegStatus `json:"legs,omitempty"`
	// RouteRevision is the revision of the route for which the partition is done or waits for a
	// retry; 0 while it runs. It tells a current result from that of an earlier spec.
	RouteRevision int64 `json:"route_revision,omitempty"`
}

// Reason returns Error without the names of the route and the partition at its start.
func (s PartitionStatus) Reason() string {
	return strings.TrimPrefix(strings.Replace(s.Error, "route "+s.Route+": ", "", 1), s.Partition+" ")
}

// LegStatus describes one output of a partition.
type LegStatus struct {
	Name      string   `json:"name"`
	Position  string   `json:"position"`
	Guarantee string   `json:"guarantee"`
	Counters  Counters `json:"counters"`
}

// RouteStatus reports that a node cannot read a route's spec or list its partitions.
type RouteStatus struct {
	Route   string      `json:"route"`
	Error   string      `json:"error"`
	Since   time.Time   `json:"since"`
	NextTry time.Time   `json:"next_try,omitzero"`
	Cause   cause.Cause `json:"cause,omitzero"`
}

// Listing is the result of listing the partitions of one generation of a route.
type Listing struct {
	UID        string `json:"uid"`
	Generation uint64 `json:"generation"`
	// Run is the number of the scheduled run, or 0.
	Run uint64 `json:"run,omitempty"`
	// Error is "" if all partitions that the input had are in the coordinator.
	Error string `json:"error,omitempty"`
}

// NodeStatus is the status of a node. The node writes it after changes. Its Pulse says how old it is.
type NodeStatus struct {
	Node       string            `json:"node"`
	Partitions []PartitionStatus `json:"partitions"`
	Routes     []RouteStatus     `json:"routes,omitempty"`
	// Fields has a report for each route that drops or misses fields on this node.
	Fields map[string]FieldReport `json:"fields,omitempty"`
	// Unplaced lists partitions that no node can run, with the reason as error. The
	// scheduler's leader fills it.
	Unplaced []PartitionStatus `json:"unplaced,omitempty"`
	// Idle lists partitions that no node runs, with the lag that this node measured.
	Idle []PartitionStatus `json:"idle,omitempty"`
	// Settling lists nodes that just joined or restart often, and until when. The
	// scheduler moves nothing to them unless it has to. The scheduler's leader fills it, by its own clock.
	Settling map[string]time.Time `json:"settling,omitempty"`
	// Listings has the routes with exit_on_empty whose partitions this node has listed, and all
	// routes for which that has failed for good.
	Listings []Listing `json:"listings,omitempty"`
	// Omitted counts partitions that were left out because the status grew too large.
	Omitted int `json:"omitted,omitempty"`
	// Pages is the number of further keys that hold Partitions, Unplaced and Idle of a large status.
	Pages int `json:"pages,omitempty"`
}

// Encode encodes a value of this file for the coordinator.
func Encode(v any) []byte {
	encoded, err := json.Marshal(v)
	if err != nil {
		panic("lease: " + err.Error()) // only types of this file are passed
	}

	return encoded
}

// Decode decodes a value that Encode wrote.
func Decode[T any](b []byte) (T, error) {
	var value T
	err := json.Unmarshal(b, &value)
	return value, err
}
