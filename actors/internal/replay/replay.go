// Package replay sends dead letters through the rest of their route.
//
// A replay of dead letters is a run without a lease. It works in rounds, with a record that belongs to the dlq:
//
//  1. Claim the record with the next epoch, which fences any other replay.
//  2. Read the letters, and commit their keys as the plan. They are then a source with positions.
//  3. Run them with the usual committers. Each refusal gets a verdict, and becomes a new letter.
//  4. Remove the letters from the dlq, then clear the plan.
//
// A claim that finds a plan finishes it first, so another selection can't repeat a letter.
package replay

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// A round is one run of a replay. Its letters are in memory, and their keys in its checkpoint record.
const (
	RoundLetters = 8192
	roundBytes   = 32 << 20
)

// ErrTakenOver means that another replay of the same dlq has fenced this one.
var ErrTakenOver = errors.New("another replay of this dlq has taken over")

// ReplayConfig describes the route of a Replayer.
type ReplayConfig struct {
	Registry *connectors.Registry
	Env      connectors.Env
	// Coordinator and Keys are used if the route keeps its positions there.
	Coordinator lease.Coordinator
	Keys        lease.Keys
	// Spec has the values of its secrets.
	Spec *route.Spec
	// RouteUID and Series identify the route, since outputs such as parts belong to them.
	RouteUID, Series string
	// LacksInput means that the input of Spec isn't the one that has read the records.
	LacksInput bool
	Log        *slog.Logger
	// Fallback takes the letters that a step without a dlq refuses. If it is nil, on_error applies.
	Fallback connectors.Sink
}

// Replayer sends dead letters through the rest of their route. It runs beside
// the partitions of the route, and needs no lease. One goroutine uses it.
type Replayer struct {
	owner *assembly.Pool
	cfg   ReplayConfig
	rt    *assembly.Runtime
	// Result counts the letters of all calls of Replay.
	Result ReplayResult
}

// ReplayResult says what became of the letters of a replay.
type ReplayResult struct {
	// Replayed counts the letters that have passed through the route. Resumed of them belonged to an
	// interrupted replay.
	Replayed int64 `json:"replayed"`
	Resumed  int64 `json:"resumed"`
	// Failed counts the messages that are dead letters again, and Filtered those that the route has left out.
	Failed   int64 `json:"failed"`
	Filtered int64 `json:"filtered"`
	// Held counts the letters that were not replayed, by the reason.
	Held map[string]int64 `json:"held,omitempty"`
	// Targets names the places that got records instead of the usual output.
	Targets []string `json:"targets,omitempty"`
}

// Add adds the result of another replay.
func (r *ReplayResult) Add(other ReplayResult) {
	r.Replayed += other.Replayed
	r.Resumed += other.Resumed
	r.Failed += other.Failed
	r.Filtered += other.Filtered
	r.Targets = slices.Compact(slices.Sorted(slices.Values(append(r.Targets, other.Targets...))))

	for reason, n := range other.Held {
		if r.Held == nil {
			r.Held = map[string]int64{}
		}

		r.Held[reason] += n
	}
}

// New opens the middlewares, outputs and stores of a route. The caller closes it.
func New(ctx context.Context, cfg ReplayConfig) (*Replayer, error) {
	spec := *cfg.Spec
	spec.ExitOnEmpty = false // a round ends at its last letter, and must not wait for an outbox

	owner := assembly.NewPool(assembly.Config{Registry: cfg.Registry, Env: cfg.Env, Coordinator: cfg.Coordinator, Keys: cfg.Keys, Log: cfg.Log, Fallback: cfg.Fallback})
	rt, err := owner.Build(ctx, &spec)
	if err != nil {
		return nil, err
	}

	return &Replayer{cfg: cfg, rt: rt, owner: owner}, nil
}

// Close closes the connections.
func (r *Replayer) Close() {
	r.rt.Close()
	r.owner.AwaitFlushes()
}

// ReplayRequest selects letters of one dlq.
type ReplayRequest struct {
	DLQ letter.Store
	// Place is the same for all replays of this dlq, and for no other one.
	Place string
	// Keys may be empty, and may name letters that the dlq doesn't have.
	Keys []letter.Key
	// At replaces the entry of the letters, unless it is "".
	At string
	// Belongs reports whether a letter is of this route.
	Belongs func(*letter.Letter) bool
}

// Replay finishes an interrupted replay of the dlq. Then it replays the requested letters, and
// removes them. Those that fail again are replaced by new letters.
func (r *Replayer) Replay(ctx context.Context, req ReplayRequest) error {
	if req.At != "" && r.rt.FindEntry(req.At) == nil {
		return connectors.Permanent(fmt.Errorf("the route has no step %q", req.At), r.entryHint())
	}

	wanted := make(map[letter.Key]bool, len(req.Keys))
	for _, key := range req.Keys {
		wanted[key] = true
	}

	digest := sha256.Sum256([]byte(r.rt.Spec.Name + "\n" + req.Place))
	for {
		current := &round{Replayer: r, request: req, id: fmt.Sprintf("%x", digest[:16]), runID: assembly.NewRunID()}
		if ran, err := current.runNext(ctx, wanted); err != nil || !ran {
			return err
		}
	}
}

func (r *Replayer) entryHint() string {
	return "choose where the letters enter with --at: " + strings.Join(lists.Map(r.rt.Entries, func(e assembly.Entry) string { return e.Name }), ", ")
}

// pickLetters returns the wanted letters of the next round, which all have the same entry. It removes them
// from wanted, as well as those that can't be replayed.
func (r *Replayer) pickLetters(ctx context.Context, req ReplayRequest, wanted map[letter.Key]bool) (picked []*letter.Letter, entry string, err error) {
	var restorer letter.Restorer
	trial, size := message.NewBatch(), 0
	err = letter.ReadWhile(ctx, req.DLQ, func(l *letter.Letter) bool {
		key := l.Key()
		if !wanted[key] || !req.Belongs(l) {
			return true
		}

		trial.Clear()
		own, obstacle := r.entryOf(l, req.At)
		if err := restorer.Restore(trial, l, 0); err != nil {
			obstacle = letter.MetaDetails + " is damaged (mqbctl dlq show says how)"
		}

		switch {
		case obstacle != "":
			r.Result.Add(ReplayResult{Held: map[string]int64{obstacle: 1}})
		case own != cmp.Or(entry, own):
			return true // for a later round
		default:
			picked, entry, size = append(picked, l), own, size+trial.Bytes()+len(l.Metadata[letter.MetaDetails])+2*len(l.Reason())
		}

		delete(wanted, key)
		return len(wanted) > 0 && len(picked) < RoundLetters && size < roundBytes
	})

	return picked, entry, err
}

// entryOf returns the step at which a letter enters, or why it can't.
func (r *Replayer) entryOf(l *letter.Letter, at string) (name, obstacle string) {
	refusedAt, isKnown := r.rt.PeersOf(l.Entry()).Follow(l.Entry(), l.Metadata[steppath.MetaPeers])
	name = cmp.Or(at, refusedAt)
	isRaw := name == letter.EntryRead
	switch {
	case name == "" && (len(r.rt.Entries) > 2 || r.rt.Output != nil):
		return "", "the letter doesn't say which step refused it (" + r.entryHint() + ")"
	case (name == "" || isRaw) && r.cfg.Registry.DeclaredInput(r.rt.Spec).Source.Versioned:
		return "", "the letter doesn't say whether its row was deleted (write it as a row with --at input or --at output)"
	case name == "" && !jsontext.Valid(l.Payload):
		return "", "the input may not have read the record, which is not JSON (fix it with --edit, or send it as it is with --at output)"
	case isRaw && !jsontext.Valid(l.Payload):
		return "", "the input could not read the record (make it JSON with --edit, or send it as it is with --at input)"
	case isRaw && int64(len(l.Payload)) > r.rt.Spec.MaxRecordBytes:
		return "", "the record is larger than max_record_bytes (raise that, or use --edit)"
	case r.cfg.LacksInput && at == "" && name != "" && !strings.HasPrefix(name, letter.EntryOutput):
		return "", "the record has not passed the steps of the input (add --from SRC, and --copy-filter if the copy had a --filter)"
	case isRaw || name == "":
		name = letter.EntryInput
	}

	entry := r.rt.FindEntry(name)
	if entry == nil {
		return "", fmt.Sprintf("the route has no step %.100q (%s)", name, r.entryHint())
	}

	if !isKnown && at == "" {
		return "", fmt.Sprintf("the scripts have changed since %.100q refused the letter, so that may be another script now (%s)", name, r.entryHint())
	}

	return name, cmp.Or(replayObstacle(r.rt.From(entry)), repeatObstacle(r.rt, entry, refusedAt))
}

// repeatObstacle says why a letter of the step refusedAt can't enter at another one, or returns "". A middleware
// that remembers the record would count it twice, or drop it as a duplicate. The letter would be lost then.
func repeatObstacle(rt *assembly.Runtime, entry *assembly.Entry, refusedAt string) string {
	if refusedAt == letter.EntryRead || refusedAt == entry.Name {
		return ""
	}

	var unseen []*route.Middleware
	ahead := rt.From(entry).Middlewares()
	if own := rt.FindEntry(refusedAt); own != nil {
		unseen = rt.From(own).Middlewares()
	} else if strings.Contains(entry.Name, ":") && len(ahead) > 0 {
		unseen = ahead[:1] // only the user knows, and has named this middleware
	}

	for _, m := range ahead {
		if m.Capabilities().Remembers && !slices.Contains(unseen, m) {
			return m.Type + " may remember the record, and take the letter for a second one (enter after it with --at)"
		}
	}

	return ""
}

// replayObstacle says why letters can't pass through the runtime beside the route's own runs, or returns "".
func replayObstacle(rt *assembly.Runtime) string {
	for _, m := range rt.Middlewares() {
		if c := m.Capabilities(); c.Stateful || c.Shape == route.ShapeHold {
			return m.Type + " keeps its state in the memory of the running route, so a replay can't pass it (enter after it with --at)"
		}
	}

	if slices.ContainsFunc(rt.Legs, func(leg *assembly.Leg) bool { return leg.Endpoint.SinkCapabilities().Replies }) {
		return "the output answers callers, who no longer wait (enter at another output with --at)"
	}

	return ""
}
