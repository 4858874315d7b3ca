package wire

import (
	"net/url"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/lease"
)

// Groups is the answer of GET /v1/routes/{route}/groups.
type Groups struct {
	Groups []connectors.Group `json:"groups"`
}

// Run is one epoch of a partition, with its owner and the reason why it ended.
type Run struct {
	Route     string `json:"route"`
	Partition string `json:"partition"`
	Epoch     uint64 `json:"epoch"`
	Node      string `json:"node"`
	// From and Until use the clocks of the nodes that wrote them.
	From  time.Time `json:"from"`
	Until time.Time `json:"until,omitzero"`
	// End is why the run ended; "" while it runs.
	End string `json:"end,omitempty"`
	// Refusal is set if the run tried to write after it had lost the partition.
	Refusal *Refusal `json:"refusal,omitempty"`

	cause cause.Cause
}

// WithCause adds why a run ended. Clients don't get the cause, but the role read gets a sentence about it instead of End.
func WithCause(run Run, why cause.Cause) Run {
	run.cause = why
	return run
}

// CauseOf returns what WithCause has added.
func CauseOf(run Run) cause.Cause { return run.cause }

// Refusal is a write of a stale owner that a store or an output refused.
type Refusal struct {
	// Time uses the clock of the node that was refused.
	Time time.Time `json:"time"`
	// Epoch is the higher epoch that the record held; 0 if unknown.
	Epoch uint64 `json:"epoch"`
}

// History is the answer of GET /v1/history and GET /v1/routes/{route}/history: the last runs
// of each partition, newest first.
type History struct {
	Runs []Run `json:"runs"`
}

// Events is the answer of GET /v1/events: the recent events of all nodes that answered,
// oldest first.
type Events struct {
	Events []events.Event `json:"events"`
	// Unreachable lists the nodes that did not answer.
	Unreachable []Unreachable `json:"unreachable,omitempty"`
	// Cursor returns only newer events if the next call includes it.
	Cursor string `json:"cursor"`
}

// Unreachable is a node, or the coordinator, that did not answer.
type Unreachable struct {
	Node  string `json:"node"`
	Error string `json:"error"`
}

// Outage is the answer of GET /v1/outage. It has what the nodes themselves know, so it needs no coordinator.
type Outage struct {
	// Node has answered. Unless it lacks the coordinator, all other fields are empty.
	Node             string `json:"node"`
	LacksCoordinator bool   `json:"lacks_coordinator"`
	// Text says whether the fault is in one node or in all, and Advice what to do.
	Text   string `json:"text,omitempty"`
	Advice string `json:"advice,omitempty"`
	// Nodes are those that Node last saw in the coordinator.
	Nodes []OutageNode `json:"nodes,omitempty"`
	// Partitions have no load, and Written starts again with each owner.
	Partitions Leases `json:"partitions,omitzero"`
}

// OutageNode is what one node says about an outage.
type OutageNode struct {
	Name    string      `json:"name"`
	Address string      `json:"address"`
	State   OutageState `json:"state"`
	// Seconds is how long the node hasn't proven its lease, and SecondsLeft how long its runs may still continue.
	Seconds     int64  `json:"seconds"`
	SecondsLeft int64  `json:"seconds_left"`
	Text        string `json:"text"`
}

// OutageState is the state of a node in an outage.
type OutageState string

const (
	// OutageConnected renews its lease.
	OutageConnected OutageState = "connected"
	// OutageContinues lacks the coordinator, but its fenced runs and listeners continue.
	OutageContinues OutageState = "continues"
	// OutageSuspended lacks the coordinator, and runs nothing.
	OutageSuspended OutageState = "suspended"
	// OutageUnknown is silent, or of an older release.
	OutageUnknown OutageState = "unknown"
)

// Kinds of a Step.
const (
	StepInput      = string(actors.StepInput)
	StepMiddleware = string(actors.StepMiddleware)
	StepOutput     = string(actors.StepOutput)
	StepDLQ        = string(actors.StepDLQ)
)

// Step is an input, a middleware, an output or a dlq of a route. Its counts are records, summed over the
// partitions since their present owners acquired them or the route was changed. A record that is read again
// counts again. Out of an output counts only durable records. A count is -1 if it is unknown.
type Step struct {
	Kind string `json:"kind"`
	// Type is the name in the route, such as kafka or filter.
	Type string `json:"type"`
	// Title names the system of an endpoint for people, such as PostgreSQL.
	Title string `json:"title,omitempty"`
	// Label is a short text without secrets, such as a topic, a table or an expression.
	Label string `json:"label,omitempty"`
	// Branch is the condition or the name of the branch that begins at this step, if it has one.
	Branch string `json:"branch,omitempty"`
	// Depth is the number of composed outputs, such as fanout or switch, above the step.
	Depth int   `json:"depth"`
	In    int64 `json:"in"`
	Out   int64 `json:"out"`
	// Refused counts the bad records, which became dead letters or were dropped.
	Refused int64 `json:"refused"`
	// Returned counts the records that an output had not committed when a run stopped. They are read again.
	Returned int64 `json:"returned,omitempty"`
	// Covered counts the records that were read again, and skipped because the output has them.
	Covered int64 `json:"covered,omitempty"`
}

// Steps is the answer of GET /v1/routes/{route}/steps, in running order.
type Steps struct {
	Steps      []Step `json:"steps"`
	Generation uint64 `json:"generation"`
	// Unreachable lists the owners that did not answer. The counts lack their partitions.
	Unreachable []Unreachable `json:"unreachable,omitempty"`
}

// SyncProgress is the answer of GET /v1/routes/{route}/sync.
type SyncProgress struct {
	Tables []SyncTable `json:"tables"`
	// SlotBytes is how much log the source keeps for the sync; -1 is unknown.
	SlotBytes int64 `json:"slot_bytes"`
	// Slot names the replication slot, if the source has one.
	Slot string `json:"slot,omitempty"`
}

// SyncTable is the progress of one table.
type SyncTable struct {
	Name string `json:"name"`
	// State is waiting, copying, indexing, catching up, following, partial, refused or gone.
	State string `json:"state"`
	// Rows have been copied, of an estimated Total. Each is -1 if it is unknown, as it is outside of a copy.
	Rows  int64  `json:"rows"`
	Total int64  `json:"total"`
	Error string `json:"error,omitempty"`
	// Unlogged says which of its changes can't be followed, in any state. Fix is SQL for the source, or a comment.
	Unlogged string `json:"unlogged,omitempty"`
	Fix      string `json:"fix,omitempty"`
	// Audit is nil unless the sync has verify_every, and the table was copied.
	Audit *SyncAudit `json:"audit,omitempty"`
}

// SyncAudit is what the comparisons of a table with its source have found.
type SyncAudit struct {
	// Rows is the last count in the source; -1 is unknown.
	Rows int64 `json:"rows"`
	// EqualAt is when it was last found equal. It is zero if that hasn't happened since its last copy or repair.
	EqualAt time.Time `json:"equal_at,omitzero"`
	// Difference says how the target differs, and Problem why the last comparison gave no result.
	Difference string `json:"difference,omitempty"`
	Problem    string `json:"problem,omitempty"`
	// Fix is the remedy for the Difference.
	Fix string `json:"fix,omitempty"`
}

// WaitingLetters is the answer of GET /v1/dead-letters. It has the routes with a dlq that are counted already,
// by name. Its counts may be half a minute old, or older if the dlqs are slow to read.
type WaitingLetters struct {
	Routes map[string]RouteLetters `json:"routes"`
}

// RouteLetters has the dlqs of a route in which letters wait. The role read gets no reasons, since they may quote records.
type RouteLetters struct {
	DLQs []dlq.Count `json:"dlqs,omitempty"`
	// Error says why the letters can't be counted.
	Error string `json:"error,omitempty"`
}

// PreviewRequest is the body of POST /v1/routes/{route}/preview.
type PreviewRequest struct {
	// Limit is the highest number of records, at most 100; 0 means 10.
	Limit int `json:"limit,omitempty"`
	// Since is a time or a duration, as for mqbctl preview --since. Without it, the oldest records are read.
	Since string `json:"since,omitempty"`
}

// Preview has real records of a route's input, and what its steps make of them.
type Preview struct {
	Route string `json:"route"`
	// Node has read the records.
	Node    string          `json:"node"`
	Records []PreviewRecord `json:"records"`
	// Notes say how the preview differs from a run, and what the input and the steps warn of.
	Notes []string `json:"notes,omitempty"`
	// Error ended the preview after the first record.
	Error string `json:"error,omitempty"`
}

// PreviewRecord is a record of the input.
type PreviewRecord struct {
	Partition string         `json:"partition"`
	Ordinal   int64          `json:"ordinal"`
	Before    PreviewMessage `json:"before"`
	// Steps are in running order, and include the outputs that the record reaches. A step appears several
	// times if the record has been split. Steps that only set the pace, such as limiter, are left out.
	Steps []PreviewStep `json:"steps"`
}

// PreviewStep says what one step does with a record.
type PreviewStep struct {
	// Kind and Type are as in a Step.
	Kind string `json:"kind"`
	Type string `json:"type"`
	// Output names one of several outputs, if the step belongs to it.
	Output string `json:"output,omitempty"`
	// Outcome is passed, filtered, merged, dead_letter, dropped, stops_route or not_run.
	Outcome string `json:"outcome"`
	Reason  string `json:"reason,omitempty"`
	// After is the message that passes the step. It is nil for all other outcomes.
	After *PreviewMessage `json:"after,omitempty"`
	// Changed is true if After differs from the message that the step got.
	Changed bool `json:"changed,omitempty"`
}

// PreviewMessage is a message for display. A key or a value of Metadata that isn't UTF-8 is quoted, with escapes.
type PreviewMessage struct {
	// Payload is in base64 if Base64 is true, because it isn't UTF-8.
	Payload string `json:"payload"`
	Base64  bool   `json:"base64,omitempty"`
	// Size is the length of the whole payload in bytes. If Truncated is true, Payload has only its start.
	Size      int               `json:"size"`
	Truncated bool              `json:"truncated,omitempty"`
	Key       string            `json:"key,omitempty"`
	Metadata  map[string]string `json:"metadata,omitempty"`
}

// VerifyRequest has the parameters of GET /v1/routes/{route}/verify.
type VerifyRequest struct {
	// Quick reads only settings and the ends of the partitions. With SkipLag, it accepts a target that lacks the newest records.
	Quick, SkipLag bool
	// Moved lets the target have records of other producers.
	Moved bool
	// BackupOnly checks a backup without Kafka.
	BackupOnly bool
	// Patience is how long the target may stay behind without progress.
	Patience time.Duration
}

// VerifyAnswer has one of its fields. The status is sent before the check begins, so it can't tell of a failure.
type VerifyAnswer struct {
	Report *copycheck.Report `json:"report,omitempty"`
	Error  *Error            `json:"error,omitempty"`
}

// VerifySwitches returns the boolean parameters of a request, by their names in the query.
func VerifySwitches(req *VerifyRequest) map[string]*bool {
	return map[string]*bool{"quick": &req.Quick, "skip_lag": &req.SkipLag, "moved": &req.Moved, "backup_only": &req.BackupOnly}
}

// Query returns the request as the query of a URL.
func (req *VerifyRequest) Query() string {
	query := url.Values{"patience": {req.Patience.String()}}
	for name, value := range VerifySwitches(req) {
		query.Set(name, strconv.FormatBool(*value))
	}

	return query.Encode()
}

// Verdict is the result of a check.
type Verdict string

const (
	VerdictOK   Verdict = "ok"
	VerdictWarn Verdict = "warn"
	VerdictFail Verdict = "fail"
)

// Check is the result of one check.
type Check struct {
	Verdict Verdict `json:"verdict"`
	// Check is the name of the check. Names are stable.
	Check string `json:"check"`
	// Subject is the node, route or store, "" for the cluster.
	Subject string `json:"subject,omitempty"`
	Detail  string `json:"detail"`
	// Advice says what to do; "" if nothing is wrong.
	Advice string `json:"advice,omitempty"`
}

// Report is the answer of GET /v1/doctor.
type Report struct {
	Checks []Check `json:"checks"`
	// Failed and Warned are the numbers of checks with that verdict.
	Failed int `json:"failed"`
	Warned int `json:"warned"`
}

// Vitals are measurements that a node takes of itself.
type Vitals struct {
	Node    string    `json:"node"`
	Version string    `json:"version"`
	Time    time.Time `json:"time"` // by its wall clock
	// NotReady is why the node is not ready; "" if it is.
	NotReady string        `json:"not_ready,omitempty"`
	Lease    lease.Margins `json:"lease"`
	// Write is how long a small write to the coordinator took. If it failed, WriteError is
	// set instead.
	Write      time.Duration `json:"write"`
	WriteError string        `json:"write_error,omitempty"`
	// Commits is how many commits per second the node's partitions make in the coordinator.
	Commits float64 `json:"commits"`
	// Writes has the routes whose partitions keep writing on the node. It may be nil, and is a pointer so that
	// Vitals stays comparable.
	Writes *map[string]WriteRates `json:"writes,omitempty"`
	// DiskFree and DiskTotal are bytes of the file system of DataDir; 0 if unknown.
	DataDir   string `json:"data_dir"`
	DiskFree  uint64 `json:"disk_free"`
	DiskTotal uint64 `json:"disk_total"`
	// RoutesFile is nil without --routes.
	RoutesFile *RoutesFile `json:"routes_file,omitempty"`
	// Panics is nil if the node doesn't count them.
	Panics *actors.Panics `json:"panics,omitempty"`
}

// RoutesFile says what became of the --routes file of a node.
type RoutesFile struct {
	Path string `json:"path"`
	// Errors say why the file, or some of its routes, could not be applied.
	Errors []string `json:"errors,omitempty"`
	// Skipped names the routes that differ from the file on purpose, each with its reason.
	Skipped []string `json:"skipped,omitempty"`
}

// WriteRates says how much a route has recently written per second.
type WriteRates struct {
	Records   float64 `json:"records"`
	Commits   float64 `json:"commits"`
	Parts     float64 `json:"parts"`
	PartBytes float64 `json:"part_bytes"`
	// CommitsAtEnd are the commits of partitions that were then at the end of their input, such as files that grow.
	CommitsAtEnd float64 `json:"commits_at_end"`
}
