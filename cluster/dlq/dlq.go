// Package dlq lists, edits, replays and removes the dead letters of a route. A node serves it in its API,
// and mqbctl uses it for routes without a cluster.
//
// Calls that change letters take their ids, never a filter. So a letter that arrives after a person has
// looked at the list is left alone.
package dlq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/route"
)

// MaxChanged is how many letters one call replays, edits or removes.
const MaxChanged = actors.RoundLetters

// RequestError means that a request is wrong, whatever the dlq contains.
type RequestError struct{ Message string }

func (e *RequestError) Error() string { return e.Message }

// Config describes the route of a Queue. Spec may still lack the values of its secrets.
type Config struct {
	actors.ReplayConfig
	// AnyRoute includes the letters of routes with another name. Each copy has a name of its own.
	AnyRoute bool
	// Store replaces the coordinator as the checkpoint_store of replays, unless it is "".
	Store string
	// Hosts has the nodes to which the partitions of the route are bound.
	Hosts []string
	// HadOtherHosts means that a listener has run on nodes that Hosts lacks.
	HadOtherHosts bool
	// HasSetAside includes the records that were set aside, which Coordinator keeps.
	HasSetAside bool
}

// Queue is all dlqs of a route. One goroutine uses it.
type Queue struct {
	cfg    Config
	places []*place
	// notes says which letters the Queue can't see.
	notes []string
}

// place is one dlq.
type place struct {
	letter.Store
	sink connectors.Sink
	name string
	// node is set if the dlq is on the disk of this node.
	node string
	// editor is a middleware of the dlq that changes letters, or "".
	editor string
	// fallback is that of actors.ReplayConfig.
	fallback connectors.Sink
}

// Open doesn't connect. It fails if the route has no dlq that can be read. The caller closes the Queue.
func Open(cfg Config) (q *Queue, err error) {
	if cfg.Spec, err = connectors.WithSecrets(cfg.Spec); err != nil {
		return nil, err
	}

	q = &Queue{cfg: cfg}
	for _, endpoint := range deadLetterEndpoints(cfg.Spec) {
		if err := q.addPlace(endpoint); err != nil {
			q.Close()
			return nil, err
		}
	}

	if cfg.HasSetAside {
		q.addSetAside()
	}

	switch {
	case len(q.places) > 0:
		return q, nil
	case len(q.notes) > 0:
		return nil, errors.New(strings.Join(q.notes, "; "))
	}

	//advice:none it says where letters come from, and names no record
	return nil, fmt.Errorf("route %s has no dlq (add the step dlq to its output; in a cluster, mqbctl dlq set-aside takes a record that blocks it)", cfg.Spec.Name)
}

func deadLetterEndpoints(spec *route.Spec) (endpoints []*route.Endpoint) {
	add := func(e *route.Endpoint) {
		if dlq := (route.OutputLeg{Endpoint: e}).DeadLetters(); dlq != nil && !dlq.SinkCapabilities().Discards && !slices.Contains(endpoints, dlq) {
			endpoints = append(endpoints, dlq)
		}
	}

	for _, leg := range spec.Outputs() {
		for _, e := range append(slices.Clip(leg.Through), leg.Endpoint) {
			add(e)
			if request, ok := e.Config.(route.Requester); ok {
				add(request.Request())
			}
		}
	}

	return endpoints
}

func (q *Queue) addPlace(e *route.Endpoint) error {
	sink, err := q.cfg.Registry.DeadLetterSink(*e, q.cfg.Spec, q.cfg.Env)
	if err != nil {
		return fmt.Errorf("dlq: %w", err)
	}

	p, err := &place{sink: sink}, errors.New("only dlqs in files, SQL tables and Kafka can be read back")
	if p.Store, _ = sink.(letter.Store); p.Store != nil {
		p.name, err = p.LetterPlace()
	}

	if err != nil {
		q.notes = append(q.notes, fmt.Sprintf("cannot read the %s dlq: %v", e.Title(), err))
		return sink.Close()
	}

	if q.isOnNode(e) {
		p.node = q.cfg.Env.Node
		p.name += " on node " + p.node
	}

	if slices.ContainsFunc(q.places, func(other *place) bool { return other.name == p.name }) {
		return sink.Close()
	}

	for _, m := range e.Middlewares {
		if m.Capabilities().Edits {
			p.editor = m.Type
		}
	}

	if q.isOnNode(e) && (len(q.cfg.Hosts) != 1 || q.cfg.Hosts[0] != q.cfg.Env.Node || q.cfg.HadOtherHosts) {
		q.notes = append(q.notes, "each node that has run the route has its own "+e.Title()+" dlq; choose another node with --server"+q.describeHosts())
	}

	q.places = append(q.places, p)
	return nil
}

// isOnNode reports whether an output is on the disk of one node of a cluster.
func (q *Queue) isOnNode(e *route.Endpoint) bool {
	return q.cfg.Coordinator != nil && e.SinkCapabilities().Locality == route.NodeLocal && !q.cfg.Spec.SharedStorage
}

func (q *Queue) describeHosts() string {
	if len(q.cfg.Hosts) == 0 {
		return ""
	}

	return " (it runs on " + strings.Join(q.cfg.Hosts, ", ") + ")"
}

// Close closes the connections.
func (q *Queue) Close() {
	for _, p := range q.places {
		_ = p.sink.Close()
	}
}

// belongs reports whether a letter is of this route. Several routes may share a dlq.
func (q *Queue) belongs(l *letter.Letter) bool { return q.cfg.AnyRoute || l.Route() == q.cfg.Spec.Name }

// PurgeRequest names letters to remove.
type PurgeRequest struct {
	IDs []letter.Key `json:"ids"`
}

// EditRequest has new payloads by the ids of their letters.
type EditRequest struct {
	Payloads map[letter.Key]string `json:"payloads"`
}

// Changed counts the letters that a call has found and changed.
type Changed struct {
	Letters int `json:"letters"`
}

// Purge removes letters.
func (q *Queue) Purge(ctx context.Context, req PurgeRequest) (Changed, error) {
	return q.change(ctx, letter.Removal(req.IDs))
}

// Edit replaces the payloads of letters.
func (q *Queue) Edit(ctx context.Context, req EditRequest) (Changed, error) {
	changes := letter.Changes{}
	for key, payload := range req.Payloads {
		changes[key] = &letter.Change{Payload: []byte(payload)}
	}

	return q.change(ctx, changes)
}

func (q *Queue) change(ctx context.Context, changes letter.Changes) (Changed, error) {
	if err := checkCount(len(changes)); err != nil {
		return Changed{}, err
	}

	for _, p := range q.places {
		if err := p.ChangeLetters(ctx, changes); err != nil {
			return Changed{}, err
		}
	}

	return Changed{changes.Found()}, nil
}

func checkCount(n int) error {
	if n > MaxChanged {
		return &RequestError{fmt.Sprintf("a request changes at most %d dead letters, not %d", MaxChanged, n)}
	}

	return nil
}

// ReplayRequest names letters to replay. Without any, it only finishes an interrupted replay.
type ReplayRequest struct {
	IDs []letter.Key `json:"ids,omitempty"`
	// At is the step at which the letters enter, instead of the one that has refused them.
	At string `json:"at,omitempty"`
}

// Replay sends letters through the rest of the route, see actors.Replayer.
func (q *Queue) Replay(ctx context.Context, req ReplayRequest) (actors.ReplayResult, error) {
	if err := errors.Join(checkCount(len(req.IDs)), q.checkReplay()); err != nil {
		return actors.ReplayResult{}, err
	}

	cfg, spec := q.cfg.ReplayConfig, *q.cfg.Spec
	if q.cfg.Store != "" && (spec.CheckpointStore == "" || spec.CheckpointStore == "coordinator") {
		spec.CheckpointStore, cfg.Spec = q.cfg.Store, &spec
	}

	var total actors.ReplayResult
	for _, p := range q.places {
		result, err := q.replayPlace(ctx, cfg, p, req)
		if total.Add(result); err != nil {
			return total, err
		}
	}

	return total, nil
}

func (q *Queue) replayPlace(ctx context.Context, cfg actors.ReplayConfig, p *place, req ReplayRequest) (actors.ReplayResult, error) {
	cfg.Fallback = p.fallback
	replayer, err := actors.NewReplayer(ctx, cfg)
	if err != nil {
		return actors.ReplayResult{}, err
	}
	defer replayer.Close()

	id, err := p.identify(ctx)
	if err != nil {
		return actors.ReplayResult{}, fmt.Errorf("identify the dlq %s: %w", p.name, err)
	}

	err = replayer.Replay(ctx, actors.ReplayRequest{DLQ: p, Place: id, Keys: req.IDs, At: req.At, Belongs: q.belongs})
	return replayer.Result, err
}

// identify returns the name under which a replay finds an interrupted one, even that of another node.
func (p *place) identify(ctx context.Context) (string, error) {
	store, ok := p.Store.(letter.Identifier)
	if !ok {
		return p.name, nil
	}

	id, err := store.LetterStoreID(ctx)
	return cmp.Or(id, p.name), err
}

func writesFiles(leg route.OutputLeg) bool {
	repeat := leg.Endpoint.SinkCapabilities().Repeat
	return repeat == route.RepeatByName || repeat == route.RepeatByTruncation
}

func (q *Queue) checkReplay() error {
	for _, p := range q.places {
		if p.editor != "" {
			return fmt.Errorf("cannot replay: the step %s of the dlq has changed its letters (read them with a route that undoes it)", p.editor)
		}
	}

	spec := q.cfg.Spec
	if spec.Schedule != nil && spec.Schedule.ReadsAll && slices.ContainsFunc(spec.Outputs(), writesFiles) {
		return errors.New("cannot replay: each run of the schedule writes all records to files anew (fix the input, run mqbctl trigger, and purge these letters)")
	}

	usesDisk := spec.StoreLocality() == route.NodeLocal || route.MiddlewareLocality(spec, q.cfg.Registry) == route.NodeLocal ||
		slices.ContainsFunc(spec.Outputs(), func(leg route.OutputLeg) bool { return q.isOnNode(leg.Endpoint) })
	if usesDisk && len(q.cfg.Hosts) > 0 && !slices.Contains(q.cfg.Hosts, q.cfg.Env.Node) {
		return fmt.Errorf("cannot replay on node %s: the route writes to the disk of another node; choose that with --server%s", q.cfg.Env.Node, q.describeHosts())
	}

	return nil
}
