package redisstreams

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// The server does nothing else while a script runs, so a request ends at one of these limits.
const maxScriptKeys, maxScriptBytes = 500, 1 << 20

// keyWriter is the connectors.PlainWriter of redis_keys.
type keyWriter struct {
	*keySink
	claim    connectors.Claim
	identity message.Identity
	life     wait.Lifetime

	field string // in the fence
	token string // "" if the writer must take the fence

	keyFields []string
	changes   *changes.Reader
	key       []byte
}

func newKeyWriter(s *keySink, claim connectors.Claim) *keyWriter {
	w := &keyWriter{keySink: s, claim: claim, identity: claim.Identity(), life: wait.NewLifetime(), field: claim.Leg + "/" + claim.Partition.ID}
	for _, part := range s.settings.keyParts() {
		if part.Namespace == "payload" && part.Name != "" && !slices.Contains(w.keyFields, part.Name) {
			w.keyFields = append(w.keyFields, part.Name)
		}
	}

	w.changes = changes.NewReader(changes.ApplySettings{Operation: s.settings.Operation, OnTruncate: "ignore"}, w.keyFields, claim.Log)

	return w
}

// keyRequest has the keys and the arguments of writeScript, after those that send fills in.
type keyRequest struct {
	keys, args []string
	actions    []byte
	bytes      int
}

const actionSet, actionDelete = 's', 'd'

func (r *keyRequest) add(action byte, key, value []byte) {
	r.keys, r.args, r.actions = append(r.keys, string(key)), append(r.args, rueidis.BinaryString(value)), append(r.actions, action)
	r.bytes += len(key) + len(value)
}

// Write implements connectors.PlainWriter.
func (w *keyWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	var failed connectors.RowsError
	for m := i; m < j; {
		request := keyRequest{keys: []string{w.fenceKey}, args: make([]string, 4)}
		for ; m < j && len(request.actions) < maxScriptKeys && request.bytes < maxScriptBytes; m++ {
			if err := w.addMessage(&request, batch, m); err != nil {
				failed.Add(m, badRecord(err))
			}
		}

		hook.At("keyed.before-send")

		if err := w.send(ctx, &request); err != nil {
			return err
		}

		hook.At("keyed.answered")
	}

	return failed.Result(j - i)
}

var (
	errTombstone = cause.Blame(cause.Setup, errors.New("the record is a tombstone (add a step: "+remedy.TombstoneUnexpected("on_tombstone")+")"))
	errTruncate  = cause.Blame(cause.Setup, errors.New("the source table was truncated, and mqb doesn't know which keys came from it ("+remedy.SourceTruncated(false)+")"))
)

// addMessage adds what message m does to the keys. If it refuses a change, it deletes the key, since the value there
// is out of date.
func (w *keyWriter) addMessage(request *keyRequest, batch *message.Batch, m int) error {
	if batch.IsTombstone(m) {
		return errTombstone
	}

	edit, refusal := w.changes.Read(batch, m)
	switch {
	case refusal != nil:
	case edit.Op == message.OpTruncate && w.settings.ignoresTruncates():
		return nil
	case edit.Op == message.OpTruncate:
		return errTruncate
	case edit.Op == message.OpUpdate:
		refusal = w.prepareUpdate(request, batch, m, edit)
	}

	var err error
	switch w.key, err = w.keys.Append(w.key[:0], batch, m, w.identity); {
	case err != nil && refusal == nil && edit.Op == message.OpDelete:
		return fmt.Errorf("%w (a delete may have only the key of its table: make key of that, or set REPLICA IDENTITY FULL in PostgreSQL)", err)
	case err != nil:
		return errors.Join(refusal, err)
	case refusal != nil || edit.Op == message.OpDelete:
		request.add(actionDelete, w.key, nil)
	default:
		request.add(actionSet, w.key, batch.Payload(m))
	}

	return refusal
}

// prepareUpdate deletes the old key of an update, and refuses one that has only a part of its row.
func (w *keyWriter) prepareUpdate(request *keyRequest, batch *message.Batch, m int, edit *changes.Edit) error {
	if old := w.withOldKey(batch, m, edit); old != nil {
		// If the old row gives no key, it has never been written.
		if key, err := w.keys.Append(nil, old, 0, w.identity); err == nil {
			request.add(actionDelete, key, nil)
		}
	}

	if len(edit.Omitted) > 0 {
		return fmt.Errorf("the update lacks the large, unchanged value of %q, so its key was deleted (set REPLICA IDENTITY FULL on the source table, or drop the field)", edit.Omitted[0])
	}

	return nil
}

// withOldKey returns a batch with message m as it was before its key changed, or nil if it didn't. The
// template may read the key from the payload, from the metadata or from the key of the message.
func (w *keyWriter) withOldKey(batch *message.Batch, m int, edit *changes.Edit) (old *message.Batch) {
	if edit.OldKey != nil {
		old = changes.WithOldKey(batch, m, w.keyFields, edit.OldKey)
	}

	for pair := range batch.MetaLen(m) {
		name, oldKey := batch.MetaAt(m, pair)
		system, ok := bytes.CutSuffix(name, []byte(".old_key"))
		if !ok {
			continue
		}

		if old == nil {
			old = message.NewBatch()
			old.AppendFrom(batch, m)
		}

		keyName := string(system) + ".key"
		if newKey, _ := batch.Meta(m, keyName); bytes.Equal(newKey, batch.Key(m)) {
			old.SetKey(oldKey)
		}

		old.PutMeta(0, keyName, oldKey)
	}

	return old
}

// send runs writeScript. It tries once more if the fence was lost, and the writer may take it again.
func (w *keyWriter) send(ctx context.Context, request *keyRequest) error {
	if len(request.actions) == 0 {
		return nil
	}

	for range 2 {
		if w.token == "" {
			if err := w.takeFence(ctx, false); err != nil {
				return err
			}
		}

		if err := w.claim.Gate(); err != nil {
			return err
		}

		copy(request.args, []string{w.field, w.token, strconv.FormatInt(w.settings.TTL.Milliseconds(), 10), string(request.actions)})
		result, err := w.eval(ctx, writeScript, request.keys, request.args...)
		if err == nil && result == written {
			return nil
		}

		if w.token = ""; err != nil {
			return err
		}

		if result == fenceMissing {
			w.claim.Log.Warn("redis: the fence is gone, so the server may have lost other keys too ("+remedy.RowsMissing(w.claim.Spec)+")",
				"key", w.fenceKey, logging.Event)
		}
	}

	return w.wrapError("write keys", fmt.Errorf("the fence %s keeps changing", w.fenceKey))
}

// Close implements connectors.Writer. The connection belongs to the sink.
func (w *keyWriter) Close() error { return w.life.Close() }
