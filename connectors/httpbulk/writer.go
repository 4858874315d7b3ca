package httpbulk

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/rows/displaced"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// caller is what the runs that write and those that ask have in common.
type caller struct {
	*sink
	claim    connectors.Claim
	life     wait.Lifetime
	splitter batches.Splitter
	// isProven means that a rejected record of this batch is bad: others have passed, or there are none.
	isProven bool
}

func newCaller(s *sink, claim connectors.Claim) *caller {
	c := &caller{sink: s, claim: claim, life: wait.NewLifetime()}

	// Without known error codes, each rejection is doubtful. Two bad records at the end of a batch, or one
	// that arrives alone, must not block the route.
	if s.config.dialect == nil || s.config.Query != nil || batches.IsRefusalHarmless(claim) {
		c.splitter.IsHealthy = func(context.Context) bool { return c.isProven }
	}

	return c
}

// Close implements connectors.Writer.
func (c *caller) Close() error { return c.life.Close() }

// sendAll sends the records [i, j) by the rule of package batches. endsBatch means that no record follows.
func (c *caller) sendAll(ctx context.Context, i, j int, endsBatch bool, send batches.Send) error {
	// Each run writes its first record alone. If that were proof, each run would refuse one during an outage.
	isAlone := j-i == 1 && (endsBatch || c.claim.Spec.OnError == route.OnErrorStop)
	c.isProven = isAlone || batches.IsRefusalHarmless(c.claim)

	return c.splitter.Write(ctx, i, j, func(ctx context.Context, i, j int) error {
		err := send(ctx, i, j)
		if failed, ok := errors.AsType[*connectors.RowsError](err); err == nil || ok && len(failed.Rows) < j-i {
			c.isProven = true
		}

		return err
	})
}

// writer is a connectors.PlainWriter. It sends one request after the other, so that the documents
// change in the order of the messages.
type writer struct {
	*caller
	encoder  *encoder
	maxBytes int // of a request; it shrinks when the service finds one too large

	batch   *message.Batch // of the current Write
	entries []entry        // its valid messages, in the order in which they are sent
	body    []byte

	displaced *displaced.Rows // by destination and id
}

func newWriter(s *sink, claim connectors.Claim) (*writer, error) {
	encoder, err := newEncoder(s, claim)
	if err != nil {
		return nil, connectors.Permanent(s.wrap(err), "")
	}

	if target := s.config.ChangeTarget(); target != nil {
		changes.WarnOfTruncates(claim.Log, s.spec, target.Operation, target.TruncateHint)
	} else if source := s.spec.InputCapabilities(); source.Versioned && !source.EndsItself {
		encoder.warnOfMissingOperation()
	}

	w := &writer{caller: newCaller(s, claim), encoder: encoder, maxBytes: int(s.config.MaxBytes), displaced: deleteguard.Displaced(claim.Removals).Of(claim.Leg)}
	w.splitter.RequestEnd = w.requestEnd

	return w, nil
}

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	failed := w.encodeEntries(batch, i, j)
	restoreDisplaced := w.displaced.Save()
	err := w.sendAll(ctx, 0, len(w.entries), j == batch.Len(), w.send)

	switch rows, ok := errors.AsType[*connectors.RowsError](err); {
	case ok:
		for _, row := range rows.Rows {
			failed.Add(w.entries[row.Index].index, row.Err)
		}
	case err != nil:
		restoreDisplaced()
		return err // no entry is written, so the invalid messages are refused at the next attempt
	}

	return failed.AsError()
}

// encodeEntries fills entries, and returns the messages that are invalid.
func (w *writer) encodeEntries(batch *message.Batch, i, j int) (invalid connectors.RowsError) {
	w.batch, w.entries = batch, w.entries[:0]
	w.encoder.reset()

	for m := i; m < j; m++ {
		if e, err := w.encoder.encode(batch, m); err != nil {
			invalid.Add(m, w.dataError(err))
		} else if e.change != changeNothing {
			w.entries = append(w.entries, e)
		}
	}

	w.groupEntries()

	return invalid
}

// requestEnd returns the end of the entries from i on that fit into one request.
func (w *writer) requestEnd(i, j int) int {
	first := w.entries[i]
	switch first.change {
	case changeDeleteAlone, changeRewrite, changeTruncate:
		return i + 1
	case changeDelete:
		j = min(j, i+w.config.Delete.MaxIDs)
	}

	frame := w.encoder.frames[first.change]
	size := len(frame.head) + first.size() + len(frame.tail)
	for n := i + 1; n < j; n++ {
		next := w.entries[n]
		if w.deletesDisplaced(first) || w.deletesDisplaced(next) {
			return n
		}

		if size += len(frame.separator) + next.size(); size > w.maxBytes || next.change != first.change || next.destination != first.destination {
			return n
		}
	}

	return j
}

// send applies the entries [i, j), which requestEnd has chosen.
func (w *writer) send(ctx context.Context, i, j int) error {
	switch first := w.entries[i]; {
	case first.change == changeRewrite:
		return w.sendRewrite(ctx, i)
	case first.change == changeTruncate:
		return w.sendTruncate(ctx, first.destination)
	case w.deletesDisplaced(first):
		return w.forgetDisplaced(first, w.encoder.addressOf(w.batch, first))
	case first.change == changeMerge && w.config.requests.created == "":
		w.lookForMissing(ctx, w.entries[i:j])
	}

	return w.sendEntries(ctx, w.entries[i:j], i)
}

// sendEntries sends entries in one request. Errors count them from i.
func (w *writer) sendEntries(ctx context.Context, entries []entry, i int) error {
	if err := w.claim.Gate(); err != nil {
		return err
	}

	first, j := entries[0], i+len(entries)
	frame := w.encoder.frames[first.change]
	w.body = w.encoder.appendRequest(w.body[:0], entries)

	path, body := withDestination(frame.path, first.destination), w.body
	if frame.isInPath {
		path, body = strings.Replace(path, "{ids}", string(body), 1), nil
	}

	a, err := w.call(ctx, frame.method, path, frame.contentType, body)
	if err != nil || !isSuccess(a.status) {
		w.body = nil // after an early answer, net/http may still read it
	}

	if err != nil {
		return w.callError("write", err)
	}

	if a.status == http.StatusRequestEntityTooLarge && j-i > 1 && body != nil {
		w.maxBytes = len(body) / 2
	}

	if created := w.config.requests.created; first.change == changeMerge && created != "" && bytes.Contains(a.body, []byte(created)) {
		w.warnOfPart()
	}

	switch result := frame.result; {
	case frame.namesDocument && w.config.dialect == nil && (a.status == http.StatusNotFound || a.status == http.StatusGone):
		return w.answerError(plainDialect(w.config).rejectionOf(a.status), a) // for example, it was deleted before a crash
	case !isSuccess(a.status) || !result.isSet():
		return w.answerError(w.judge(a), a)
	case result.Lines != nil:
		return w.readLines(result.Lines, a, i, j)
	case result.Items != nil:
		return w.readItems(result.Items, a, i, j)
	default:
		return w.awaitJob(ctx, result.Job, a, first.change == changeDelete)
	}
}

// keepOrder adds the entries before end that follow a waiting one with the same id. If the ids are
// unknown, any entry may have the same.
func (w *writer) keepOrder(failed []connectors.RowError, end int) []connectors.RowError {
	return batches.KeepOrder(failed, end, func(n int) []byte {
		return append([]byte{}, idText(w.encoder.findID(w.batch, w.entries[n].index))...)
	})
}
