package wire

import (
	"fmt"
	"time"

	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/route"
)

// ApplyRequest is the JSON body of POST /v1/apply. Its options are also parameters of the query. An older node
// ignores them there, but refuses them in the body.
type ApplyRequest struct {
	File
	// Prune deletes the routes that the file lacks.
	Prune bool `json:"prune,omitempty"`
	// Atomic makes all changes or none.
	Atomic bool `json:"atomic,omitempty"`
}

// SetRequest is the body of POST /v1/routes/{route}/checkpoints/set.
type SetRequest struct {
	// Partition may be "" if Value is a time. All partitions then start a new series there.
	Partition string `json:"partition"`
	// Value is earliest, latest, a time (catalog.ParseTime), or a position as Lease shows it.
	Value  string `json:"value"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// SetResult is the answer to a SetRequest: the earlier records and the new position.
type SetResult struct {
	Before   []Checkpoint `json:"before"`
	Position string       `json:"position"`
	DryRun   bool         `json:"dry_run,omitempty"`
}

// CostRequest is the body of POST /v1/routes/{route}/checkpoints/cost, which changes nothing.
type CostRequest struct {
	// Partitions is empty for the whole route.
	Partitions []string `json:"partitions,omitempty"`
	// Value is as in a SetRequest, or "" for a reset.
	Value string `json:"value,omitempty"`
}

// CostResult is the answer to a CostRequest.
type CostResult struct {
	// Cost is a sentence for people. It says which records the move would skip or repeat.
	Cost string `json:"cost"`
}

// AdoptRequest is the body of POST /v1/routes/{route}/checkpoints/adopt.
type AdoptRequest struct {
	// Store is the checkpoint_store to move the records to; "" adopts them in place.
	Store  string `json:"store,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// Adoption describes the adoption of one record.
type Adoption struct {
	Partition string `json:"partition"`
	Leg       string `json:"leg"`
	Finding   string `json:"finding"`
	Action    string `json:"action"`
	Position  string `json:"position"`
}

// AdoptResult is the answer to an AdoptRequest. Adoptions is empty if no record was refused.
type AdoptResult struct {
	Adoptions []Adoption `json:"adoptions"`
	DryRun    bool       `json:"dry_run,omitempty"`
}

// HandOverRequest is the body of POST /v1/routes/{route}/groups/hand-over.
type HandOverRequest struct {
	Group string `json:"group"`
	// WaitSeconds is how long the route may take to pass the group's offsets.
	WaitSeconds float64 `json:"wait_seconds,omitempty"`
}

// File is the JSON body of apply, validate and explain. A body with another content type is
// the text of the file. Variables and overrides (route.OverridePrefix) come only from Env,
// since the caller may not read the environment of the node.
type File struct {
	Name string            `json:"name,omitempty"`
	Text string            `json:"text"`
	Env  map[string]string `json:"env,omitempty"`
}

// Leftovers is the answer of GET /v1/routes/{route}/leftovers, and of the calls that delete a route.
type Leftovers struct {
	Leftovers []catalog.Leftover `json:"leftovers,omitempty"`
}

// PurgeRequest is the body of POST /v1/routes/{route}/purge.
type PurgeRequest struct {
	DiscardOutbox bool `json:"discard_outbox,omitempty"`
}

// Pruned is the answer to POST /v1/checkpoints/prune.
type Pruned struct {
	// Prefixes begin the keys of checkpoint records. There is one for each deleted route.
	Prefixes []string `json:"prefixes"`
}

// Doubts lists the effects of a handler that may or may not have happened.
type Doubts struct {
	Route  string  `json:"route"`
	Doubts []Doubt `json:"doubts"`
}

// Doubt is an effect that may or may not have happened.
type Doubt struct {
	Key       string    `json:"key"`
	Partition string    `json:"partition"`
	Node      string    `json:"node"`
	Started   time.Time `json:"started"`
	Cause     string    `json:"cause"`
}

// ResolveRequest says what became of an effect in doubt.
type ResolveRequest struct {
	Key string `json:"key"`
	// As is done, repeat or skip.
	As string `json:"as"`
	// Result is what the handler gets if the effect is done.
	Result string `json:"result,omitempty"`
}

// State checks the request, and returns the state that it asks for.
func (r ResolveRequest) State() (once.State, error) {
	state, ok := map[string]once.State{"done": once.Done, "repeat": once.Started, "skip": once.Skipped}[r.As]
	switch {
	case !ok:
		return "", &Error{Message: "say what became of the effect", Code: CodeUsage, Hint: "--as done if it happened, --as repeat to run it again, or --as skip"}
	case r.Result != "" && state != once.Done:
		return "", &Error{Message: "only an effect that is done has a result", Code: CodeUsage}
	case len(r.Result) > once.MaxResultBytes:
		return "", &Error{Message: fmt.Sprintf("a result has at most %d bytes", once.MaxResultBytes), Code: CodeUsage}
	}

	return state, nil
}

// ExcludeRequest is the body of an exclude or include call.
type ExcludeRequest struct {
	// Route is empty for all routes.
	Route string `json:"route,omitempty"`
}

// MoveRequest is the body of a move call or, without To, of a release call.
type MoveRequest struct {
	Partition string `json:"partition"`
	To        string `json:"to,omitempty"`
}

// RemovedNode counts what was removed with a node.
type RemovedNode struct {
	Node string `json:"node"`
	// Member is true if the node was a member of the embedded raft.
	Member     bool `json:"member"`
	Orders     int  `json:"orders"`
	Pins       int  `json:"pins"`
	Partitions int  `json:"partitions"`
}

// RouteVersion is a spec that a route has, or had. Its secrets are masked.
type RouteVersion struct {
	// Generation is the first one with this spec.
	Generation uint64 `json:"generation"`
	// By and At are missing if an older release made the change.
	By        string    `json:"by,omitempty"`
	At        time.Time `json:"at,omitzero"`
	Note      string    `json:"note,omitempty"`
	Guarantee string    `json:"guarantee,omitempty"`
	// Diff compares it with the version before.
	Diff []route.Difference `json:"diff,omitempty"`
	Spec string             `json:"spec,omitempty"`
}

// RouteVersions is the answer of GET /v1/routes/{route}/versions. The current version is the last.
type RouteVersions struct {
	Versions []RouteVersion `json:"versions"`
}

// RollbackRequest is the body of POST /v1/routes/{route}/rollback, whose answer is an ApplyResult.
type RollbackRequest struct {
	// To is the generation of a version. 0 means the version before the current one.
	To       uint64 `json:"to,omitempty"`
	Position string `json:"position,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}
