package api

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/doctor"
	"github.com/mqbridge/mqb/cluster/api/internal/metrics"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/lease"
)

// The requests, answers and errors of the API. For their fields and methods, see package [wire].
type (
	AdoptRequest    = wire.AdoptRequest
	AdoptResult     = wire.AdoptResult
	Adoption        = wire.Adoption
	Applied         = wire.Applied
	ApplyRequest    = wire.ApplyRequest
	ApplyResult     = wire.ApplyResult
	Bottleneck      = wire.Bottleneck
	Check           = wire.Check
	Checkpoint      = wire.Checkpoint
	Checkpoints     = wire.Checkpoints
	Code            = wire.Code
	ConsoleCode     = wire.ConsoleCode
	CostRequest     = wire.CostRequest
	CostResult      = wire.CostResult
	Doubt           = wire.Doubt
	Doubts          = wire.Doubts
	Error           = wire.Error
	Events          = wire.Events
	ExcludeRequest  = wire.ExcludeRequest
	Explanation     = wire.Explanation
	Explanations    = wire.Explanations
	FieldWarning    = wire.FieldWarning
	FieldWarnings   = wire.FieldWarnings
	File            = wire.File
	Freshness       = wire.Freshness
	Groups          = wire.Groups
	HandOverRequest = wire.HandOverRequest
	Health          = wire.Health
	HealthCheck     = wire.HealthCheck
	HealthState     = wire.HealthState
	History         = wire.History
	Lease           = wire.Lease
	Leases          = wire.Leases
	Leftovers       = wire.Leftovers
	MoveRequest     = wire.MoveRequest
	Node            = wire.Node
	NodeState       = wire.NodeState
	Nodes           = wire.Nodes
	Outage          = wire.Outage
	OutageNode      = wire.OutageNode
	OutageState     = wire.OutageState
	Preview         = wire.Preview
	PreviewMessage  = wire.PreviewMessage
	PreviewRecord   = wire.PreviewRecord
	PreviewRequest  = wire.PreviewRequest
	PreviewStep     = wire.PreviewStep
	Problem         = wire.Problem
	Pruned          = wire.Pruned
	PurgeRequest    = wire.PurgeRequest
	RecentRates     = wire.RecentRates
	Refusal         = wire.Refusal
	RemovedNode     = wire.RemovedNode
	Report          = wire.Report
	ResetRequest    = wire.ResetRequest
	ResolveRequest  = wire.ResolveRequest
	RollbackRequest = wire.RollbackRequest
	Route           = wire.Route
	RouteLetters    = wire.RouteLetters
	RouteVersion    = wire.RouteVersion
	RouteVersions   = wire.RouteVersions
	Routes          = wire.Routes
	RoutesFile      = wire.RoutesFile
	Run             = wire.Run
	Schedule        = wire.Schedule
	SetRequest      = wire.SetRequest
	SetResult       = wire.SetResult
	StateCount      = wire.StateCount
	Step            = wire.Step
	Steps           = wire.Steps
	Summary         = wire.Summary
	SyncAudit       = wire.SyncAudit
	SyncProgress    = wire.SyncProgress
	SyncTable       = wire.SyncTable
	Triggered       = wire.Triggered
	Trouble         = wire.Trouble
	Unreachable     = wire.Unreachable
	Verdict         = wire.Verdict
	VerifyAnswer    = wire.VerifyAnswer
	VerifyRequest   = wire.VerifyRequest
	Version         = wire.Version
	Vitals          = wire.Vitals
	WaitingLetters  = wire.WaitingLetters
	WriteRates      = wire.WriteRates
)

// The codes of an Error. They are stable.
const (
	CodeFailed        Code = wire.CodeFailed
	CodeUsage         Code = wire.CodeUsage
	CodeInvalid       Code = wire.CodeInvalid
	CodeUnreachable   Code = wire.CodeUnreachable
	CodeRefused       Code = wire.CodeRefused
	CodeNotFound      Code = wire.CodeNotFound
	CodeUnknownClient Code = wire.CodeUnknownClient
	CodeForbidden     Code = wire.CodeForbidden
)

// The states, kinds and verdicts in answers. For their meanings, see package [wire].
const (
	FieldDropped    = wire.FieldDropped
	FieldMissing    = wire.FieldMissing
	HealthOK        = wire.HealthOK
	HealthWarning   = wire.HealthWarning
	HealthFailed    = wire.HealthFailed
	HealthUnknown   = wire.HealthUnknown
	NodeActive      = wire.NodeActive
	NodeDraining    = wire.NodeDraining
	NodeDrained     = wire.NodeDrained
	NodeGone        = wire.NodeGone
	OutageConnected = wire.OutageConnected
	OutageContinues = wire.OutageContinues
	OutageSuspended = wire.OutageSuspended
	OutageUnknown   = wire.OutageUnknown
	StepInput       = wire.StepInput
	StepMiddleware  = wire.StepMiddleware
	StepOutput      = wire.StepOutput
	StepDLQ         = wire.StepDLQ
	VerdictOK       = wire.VerdictOK
	VerdictWarn     = wire.VerdictWarn
	VerdictFail     = wire.VerdictFail
)

const (
	// ConsoleCodePath is the call that returns a ConsoleCode. Its method is POST, and any role may use it.
	ConsoleCodePath = wire.ConsoleCodePath
	// CommitBound is the recommended maximum of checkpoint commits per second in the coordinator.
	CommitBound = doctor.CommitBound
)

// The parts from which a node builds its Config. For their fields and methods, see the types that they name.
type (
	Etcd       = view.Etcd
	Measure    = doctor.Measure
	Member     = doctor.Member
	Monitor    = metrics.Monitor
	RateWatch  = view.RateWatch
	WriteWatch = doctor.WriteWatch
)

// AsError converts any error to an Error.
func AsError(err error) *Error { return wire.AsError(err) }

// CountTroubles counts the routes that have Trouble, by the state that they show.
func CountTroubles(routes []Route) []StateCount { return wire.CountTroubles(routes) }

// Severity ranks states by how urgently an operator should know about them.
func Severity(s lease.State) int { return words.Severity(s) }

// ShownState returns the word for people. It differs from the state if that would mislead them.
func ShownState(state lease.State, isStale, isBroken bool) string {
	return words.ShownState(state, isStale, isBroken)
}

// NewRateWatch returns a watch that knows no rates until Run.
func NewRateWatch(c lease.Coordinator, keys lease.Keys) *RateWatch { return view.NewRateWatch(c, keys) }

// Metrics serves the metrics of this node's partitions and of the process. See [metrics.Handler].
func Metrics(runs func() []actors.Run, idle func() []lease.PartitionStatus) http.Handler {
	return metrics.Handler(runs, idle)
}

// About is the part of a route's spec that the views need. For its fields, see [view.About].
type About = view.About

// partitionKey is in the released fields of Snapshot. An alias of view.Snapshot would change their types.
type partitionKey struct{ route, partition string }

// Snapshot is the state of a cluster in the coordinator, for display only. Its prefixes are
// read one after the other, so they may be inconsistent.
type Snapshot struct {
	Nodes       map[string]lease.Node
	Cordons     map[string]lease.Cordon
	Pins        map[partitionKey]lease.Pin
	Routes      map[string]lease.Route
	Partitions  map[partitionKey]lease.Partition
	Assignments map[partitionKey]lease.Assignment
	Owners      map[partitionKey]lease.Owner
	Statuses    map[string]lease.NodeStatus
	Leader      lease.Leader

	rest view.Snapshot // for the pulses, loads and totals
}

// Read reads a Snapshot. It skips values that it cannot decode, since a newer version may have written them.
func Read(ctx context.Context, c lease.Coordinator, k lease.Keys) (*Snapshot, error) {
	s, err := view.Read(ctx, c, k)
	if err != nil {
		return nil, err
	}

	key := func(k view.Key) partitionKey { return partitionKey{k.Route, k.Partition} }
	return &Snapshot{
		Nodes: s.Nodes, Cordons: s.Cordons, Routes: s.Routes, Statuses: s.Statuses, Leader: s.Leader, rest: *s,
		Pins: mapKeys(s.Pins, key), Partitions: mapKeys(s.Partitions, key), Assignments: mapKeys(s.Assignments, key), Owners: mapKeys(s.Owners, key),
	}, nil
}

// Leases lists all partitions that are discovered, assigned or owned, with their reported state.
func (s *Snapshot) Leases(about map[string]About) Leases { return s.current().Leases(about) }

// NodesView lists the nodes. voters has the members of the embedded raft and whether they vote; nil without one.
func (s *Snapshot) NodesView(voters map[string]bool) Nodes { return s.current().NodesView(voters) }

// RoutesView lists the routes, each with the worst state of its partitions.
func (s *Snapshot) RoutesView(about map[string]About) Routes { return s.current().RoutesView(about) }

// current includes the changes that the caller has made to the fields.
func (s *Snapshot) current() *view.Snapshot {
	now, key := s.rest, func(k partitionKey) view.Key { return view.Key{Route: k.route, Partition: k.partition} }
	now.Nodes, now.Cordons, now.Routes, now.Statuses, now.Leader = s.Nodes, s.Cordons, s.Routes, s.Statuses, s.Leader
	now.Pins, now.Partitions, now.Assignments, now.Owners = mapKeys(s.Pins, key), mapKeys(s.Partitions, key), mapKeys(s.Assignments, key), mapKeys(s.Owners, key)

	return &now
}

func mapKeys[From, To comparable, V any](values map[From]V, convert func(From) To) map[To]V {
	converted := make(map[To]V, len(values))
	for key, value := range values {
		converted[convert(key)] = value
	}

	return converted
}

// Token is a secret with the role that it grants. For its fields and methods, see [auth.Token].
type Token = auth.Token

// ParseTokens parses the text of a token file. Each line is a token with the role admin, or a role,
// a name and a token.
func ParseTokens(text []byte) ([]*Token, error) { return auth.ParseTokens(text) }

// Role defines what a client may do. Each role includes the lower ones.
type Role = auth.Role

// The roles; see docs/operation/security.md.
const (
	RoleNone    = auth.None
	RoleRead    = auth.Read
	RoleOperate = auth.Operate
	RoleAdmin   = auth.Admin
)

// Caller is an authenticated client of a node, with its Name and its Role.
type Caller = auth.Client

// Audit logs changes and refused requests. For its methods, see [auth.Audit].
type Audit = auth.Audit

// NewAudit returns an Audit that writes to log.
func NewAudit(log *slog.Logger) *Audit { return auth.NewAudit(log) }
