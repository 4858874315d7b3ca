// Package wire has the requests, answers and errors of the HTTP API, which the server and its clients share. Their JSON
// is released, and package api has an alias for each type. So a new exported field or method is public too.
package wire

import (
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Limits of calls. The doctor makes these calls too.
const (
	// PeerTimeout limits a call to another node, and a small read from the coordinator.
	PeerTimeout = 2 * time.Second
	// SyncTimeout limits reading the progress of a sync.
	SyncTimeout = 10 * time.Second
	// MaxSyncReads limits the connections that clients with the role read can cause.
	MaxSyncReads = 4
	// MaxQuickChecks is how many quick checks of copies run on a node at a time.
	MaxQuickChecks = 4
)

// Lease is the owner and the state of one partition. A partition without an owner has a
// Reason.
type Lease struct {
	Route     string `json:"route"`
	Partition string `json:"partition"`
	Owner     string `json:"owner,omitempty"`
	// Pinned is the node that an operator moved the partition to.
	Pinned   string      `json:"pinned,omitempty"`
	Epoch    uint64      `json:"epoch"`
	State    lease.State `json:"state"`
	Position string      `json:"position,omitempty"`
	// Lag is the distance to the end of the input; -1 is unknown.
	Lag int64 `json:"lag"`
	// LagInBytes is true if Lag counts bytes, as it does for files.
	LagInBytes bool `json:"lag_in_bytes,omitempty"`
	// LagSeconds is the age of the oldest waiting record; -1 is unknown.
	LagSeconds int64  `json:"lag_seconds"`
	Guarantee  string `json:"guarantee,omitempty"`
	// Since uses the clock of the node that reports the state. It is for display only.
	Since  time.Time `json:"since,omitzero"`
	Reason string    `json:"reason,omitempty"`
	// Broken partitions should run and don't. Reason says why.
	Broken   bool            `json:"broken,omitempty"`
	NextTry  time.Time       `json:"next_try,omitzero"`
	Counters *lease.Counters `json:"counters,omitempty"`
	// Legs are the outputs of a route that has several.
	Legs []lease.LegStatus `json:"legs,omitempty"`
	// Written counts the records of all owners, whereas Counters start again with each one.
	Written int64 `json:"written"`
	// FailingSince is when the partition began to fail, by the clock of its owner at that time.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Load is the share of its owner's CPUs that the partition uses, from 0 to 1. It is nil if the owner reports none.
	Load *float64 `json:"load,omitempty"`
	// Asleep means that the partition is done and needs no owner until its input changes. Retired means that its
	// input is gone, and that it no longer counts as a partition.
	Asleep  bool `json:"asleep,omitempty"`
	Retired bool `json:"retired,omitempty"`
	// Waits says why the input has data that isn't read yet, and what to do.
	Waits string `json:"waits,omitempty"`
	Freshness
}

// Leases is the answer of GET /v1/leases.
type Leases struct {
	Leases []Lease `json:"leases"`
	// Problems are errors of whole routes, which may have no partitions.
	Problems []Problem `json:"problems,omitempty"`
	Summary  Summary   `json:"summary"`
}

// Problem is an error of a whole route.
type Problem struct {
	Route string `json:"route"`
	Error string `json:"error"`
	// FailingSince is when the node that reports the error first saw it.
	FailingSince time.Time `json:"failing_since,omitzero"`

	isPartial bool
}

// NewProblem returns a Problem. isPartial means that the rest of the input is read, which clients aren't told.
func NewProblem(route, text string, since time.Time, isPartial bool) Problem {
	return Problem{route, text, since, isPartial}
}

// IsPartial reports whether the rest of the input is read.
func IsPartial(problem Problem) bool { return problem.isPartial }

// Summary has the totals of Leases.
type Summary struct {
	Nodes      int `json:"nodes"`
	Partitions int `json:"partitions"`
	Owned      int `json:"owned"`
	// Asleep counts the partitions that need no owner.
	Asleep int `json:"asleep,omitempty"`
	// IdleNodes counts live nodes without partitions.
	IdleNodes int    `json:"idle_nodes"`
	Text      string `json:"text"`
	// ReportSeconds is the longest time between two statuses of a node while records flow.
	ReportSeconds float64 `json:"report_seconds,omitempty"`
}

// Route is one route in GET /v1/routes. Only GET /v1/routes/{route} sets Spec, with masked
// secrets.
type Route struct {
	Name       string      `json:"name"`
	UID        string      `json:"uid"`
	Series     string      `json:"series"`
	Generation uint64      `json:"generation"`
	State      lease.State `json:"state"`
	Input      string      `json:"input"`
	Output     string      `json:"output"`
	Guarantee  string      `json:"guarantee"`
	Partitions int         `json:"partitions"`
	Owned      int         `json:"owned"`
	// Asleep counts the partitions that need no owner.
	Asleep int `json:"asleep,omitempty"`
	// Lag is the sum over all partitions with a known lag; -1 if there is none.
	Lag int64 `json:"lag"`
	// LagInBytes is true if Lag counts bytes, as it does for files.
	LagInBytes bool `json:"lag_in_bytes,omitempty"`
	// LagSeconds is the maximum of all partitions; -1 is unknown.
	LagSeconds int64  `json:"lag_seconds"`
	Written    int64  `json:"written"`
	Error      string `json:"error,omitempty"`
	Spec       string `json:"spec,omitempty"`
	// DeadLettered counts the dead letters that all owners have made. Replays don't lower it.
	DeadLettered int64 `json:"dead_lettered"`
	// HasDLQ is also true once a record of the route was set aside.
	HasDLQ bool `json:"has_dlq,omitempty"`
	// Disabled is true if the route is paused by enabled: false, which resuming doesn't change.
	Disabled bool `json:"disabled,omitempty"`
	// IsSync is true if GET /v1/routes/{route}/sync has the progress of its tables.
	IsSync bool `json:"is_sync,omitempty"`
	// HasGroups is true if GET /v1/routes/{route}/groups has the consumer groups that follow.
	HasGroups bool `json:"has_groups,omitempty"`
	// Recent is nil in the first seconds of the node that answers.
	Recent *RecentRates `json:"recent,omitempty"`
	// Rate is the current number of records written per second. It is unknown if Recent is nil.
	Rate float64 `json:"rate"`
	// CatchUpSeconds estimates when Lag will be 0, from the answers of this node in the last minute. It is -1
	// if there were none, or if the lag is unknown or doesn't shrink.
	CatchUpSeconds int64 `json:"catch_up_seconds"`
	// FailingSince is the earliest of all partitions.
	FailingSince time.Time `json:"failing_since,omitzero"`
	// Stale is true if the status of a partition is stale.
	Stale bool `json:"stale,omitempty"`
	// Trouble is nil for a healthy or paused route.
	Trouble *Trouble `json:"trouble,omitempty"`
	// Note is a sentence about a healthy route, such as one that its limiter holds back, or "".
	Note string `json:"note,omitempty"`
	// Bottleneck is nil unless a healthy route is behind.
	Bottleneck *Bottleneck `json:"bottleneck,omitempty"`
	// Health is set only by GET /v1/routes/{route}.
	Health *Health `json:"health,omitempty"`
	// Schedule is nil unless the route has one.
	Schedule *Schedule `json:"schedule,omitempty"`
	// Fields is nil unless the route drops or misses fields.
	Fields *FieldWarnings `json:"fields,omitempty"`
	// InputTitle and OutputTitle name the systems for people, such as PostgreSQL.
	InputTitle  string `json:"input_title,omitempty"`
	OutputTitle string `json:"output_title,omitempty"`
}

// RecentRates has the records written per second during the last two minutes, oldest first and 4 seconds apart.
// There are fewer if the node that answers has not run for so long. Like Health, it keeps Route comparable.
type RecentRates struct {
	Rates []float64 `json:"rates"`
}

// Rates returns the rates in Recent, or none.
func (r Route) Rates() []float64 {
	if r.Recent == nil {
		return nil
	}

	return r.Recent.Rates
}

// Routes is the answer of GET /v1/routes.
type Routes struct {
	Routes []Route `json:"routes"`
}

// Node is one node of the cluster.
type Node struct {
	Name       string            `json:"name"`
	Address    string            `json:"address"`
	Version    string            `json:"version"`
	Instance   string            `json:"instance"`
	Labels     map[string]string `json:"labels,omitempty"`
	Started    time.Time         `json:"started,omitzero"`
	State      NodeState         `json:"state"`
	Partitions int               `json:"partitions"`
	Scheduler  bool              `json:"scheduler"`
	// Voter is true if the node votes in the embedded raft.
	Voter bool `json:"voter"`
	// Excluded is true if the node gets no more partitions. It keeps those that it has.
	Excluded bool `json:"excluded,omitempty"`
	// ExcludedRoutes are the routes of which the node gets no more partitions.
	ExcludedRoutes []string `json:"excluded_routes,omitempty"`
	// Settles is when the scheduler will start to move partitions to a new or unstable node, by
	// the scheduler's clock. It is zero for a stable node.
	Settles time.Time `json:"settles,omitzero"`
	// CPUs is how many the node may use, and Load the share of them that it uses, from 0 to 1. Nodes of older releases
	// have neither.
	CPUs float64  `json:"cpus,omitempty"`
	Load *float64 `json:"load,omitempty"`
	Freshness
}

// NodeState is the state of a node.
type NodeState string

const (
	NodeActive   NodeState = "active"
	NodeDraining NodeState = "draining"
	// NodeDrained has no partitions and gets no new ones.
	NodeDrained NodeState = "drained"
	// NodeGone has no live lease, but it is still drained, excluded, or a member of the embedded
	// raft.
	NodeGone NodeState = "gone"
)

// Nodes is the answer of GET /v1/nodes.
type Nodes struct {
	Nodes []Node `json:"nodes"`
}

// Checkpoint is one checkpoint record.
type Checkpoint struct {
	Route      string `json:"route"`
	Key        string `json:"key"`
	Partition  string `json:"partition"`
	Leg        string `json:"leg"`
	Series     string `json:"series,omitempty"`
	Generation uint64 `json:"generation"`
	Epoch      uint64 `json:"epoch"`
	Run        string `json:"run,omitempty"`
	Version    uint64 `json:"version"`
	Position   string `json:"position"`
	Intents    int    `json:"intents"`
	Source     string `json:"source,omitempty"`
	Store      string `json:"store"`
	Error      string `json:"error,omitempty"`
}

// Checkpoints is the answer of GET /v1/routes/{route}/checkpoints. A reset returns the earlier
// records.
type Checkpoints struct {
	Checkpoints []Checkpoint `json:"checkpoints"`
	// ResetWarning says why the route would stop if all its partitions were reset or moved to a time.
	ResetWarning string `json:"reset_warning,omitempty"`
}

// Applied is the result of an apply for one route.
type Applied struct {
	Route      string   `json:"route"`
	Outcome    string   `json:"outcome"`
	Generation uint64   `json:"generation"`
	Guarantee  string   `json:"guarantee,omitempty"`
	Position   string   `json:"position,omitempty"`
	Changes    []string `json:"changes,omitempty"`
	Error      *Error   `json:"error,omitempty"`
	// Reason says why the outcome is skipped.
	Reason string `json:"reason,omitempty"`
	// Diff compares the stored route with the file. Its secrets are masked.
	Diff []route.Difference `json:"diff,omitempty"`
	// Weaker has a sentence for each guarantee that the change lowers.
	Weaker []string `json:"weaker,omitempty"`
	// Leftovers stay after the route is deleted.
	Leftovers []catalog.Leftover `json:"leftovers,omitempty"`
}

// ApplyResult is the answer of POST /v1/apply. Refused routes have an error; the others were
// applied.
type ApplyResult struct {
	Routes []Applied `json:"routes"`
	DryRun bool      `json:"dry_run,omitempty"`
	// Warnings are about servers, such as one that allows too few connections.
	Warnings []string `json:"warnings,omitempty"`
}

// Explanation explains the guarantee of a route.
type Explanation struct {
	Route     string `json:"route"`
	Guarantee string `json:"guarantee"`
	// Steps are the input, the middlewares and the output, in the order in which
	// they run.
	Steps []string `json:"steps"`
	// Branches are the outputs of a composed output, one line each, indented like a tree.
	Branches []string `json:"branches,omitempty"`
	Text     []string `json:"text"`
	// Outage says what the route does while no node reaches etcd. Older nodes leave it out.
	Outage string `json:"outage,omitempty"`
	// Schedule says when the route runs, or is "".
	Schedule string `json:"schedule,omitempty"`
}

// Explanations is the answer of POST /v1/explain.
type Explanations struct {
	Routes   []Explanation `json:"routes"`
	Warnings []string      `json:"warnings,omitempty"`
}

// ResetRequest is the body of a checkpoint reset.
type ResetRequest struct {
	// Partition is empty for all partitions.
	Partition string `json:"partition,omitempty"`
}

// Version is the answer of GET /v1/version.
type Version struct {
	Version string `json:"version"`
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
}

// ConsoleCodePath is the call that returns a ConsoleCode. Its method is POST, and any role may use it.
const ConsoleCodePath = "/v1/console/code"

// ConsoleCode signs one browser in, as the client that has asked for it.
type ConsoleCode struct {
	// Path is the page that uses the code.
	Path string `json:"path"`
}

// Freshness says how old the status of a node is. The node that answers measures it with its own clock.
type Freshness struct {
	// StatusAge is the number of seconds since the status was last known to be up to date. It is nil if
	// there is no status, and for nodes of older releases.
	StatusAge *float64 `json:"status_age_seconds,omitempty"`
	// Stale means that the node still has its lease, but has been silent for lease.StaleAfter.
	Stale bool `json:"stale,omitempty"`
}

// Schedule describes the runs of a route that has a schedule. Its times are from the clock of the scheduler's node.
type Schedule struct {
	// Times is the expression with its zone. Reads is all or new.
	Times string `json:"times"`
	Reads string `json:"reads"`
	// Next is zero until the scheduler has seen the schedule. If it has passed, a run is waiting for its turn.
	Next time.Time `json:"next,omitzero"`
	// Requested is true if a run was triggered and hasn't begun.
	Requested bool `json:"requested,omitempty"`
	// Current is nil between runs, and Last until one has ended.
	Current *lease.ScheduledRun `json:"current,omitempty"`
	Last    *lease.ScheduledRun `json:"last,omitempty"`
	// Succeeded is when the last complete run ended.
	Succeeded time.Time `json:"succeeded,omitzero"`
}

// Triggered is the answer of POST /v1/routes/{route}/trigger.
type Triggered struct {
	Route string `json:"route"`
	// Run is the number that the run will have.
	Run uint64 `json:"run"`
}

// DescribeLast says when the last run began, and how it went.
func (s *Schedule) DescribeLast(zone *time.Location) string {
	switch run := s.Last; {
	case run == nil:
		return "none"
	case run.Failed && s.Succeeded.IsZero():
		return formatRunTime(run.Began, zone) + ", failed"
	case run.Failed:
		return formatRunTime(run.Began, zone) + ", failed (the last complete one ended " + formatRunTime(s.Succeeded, zone) + ")"
	default:
		return formatRunTime(run.Began, zone) + ", complete after " + max(run.Ended.Sub(run.Began).Round(time.Second), time.Second).String()
	}
}

// DescribeNext says when the next run begins, in the zone of now.
func (s *Schedule) DescribeNext(now time.Time) string {
	next := formatRunTime(s.Next, now.Location())
	if s.Requested {
		next = "requested"
	} else if s.Next.IsZero() {
		next = "not planned yet"
	} else if !s.Next.After(now) {
		next = "due since " + next
	}

	if s.Current != nil {
		next += ", after the run that began " + formatRunTime(s.Current.Began, now.Location())
	}

	return next
}

func formatRunTime(at time.Time, zone *time.Location) string {
	return at.In(zone).Format("2006-01-02 15:04:05 MST")
}
