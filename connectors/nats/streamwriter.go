package nats

import (
	"context"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/message"
)

// streamWriter is the connectors.PlainWriter of JetStream.
type streamWriter struct {
	*writer
	targets   targets
	publisher *publisher
	claim     connectors.Claim
	splitter  batches.Splitter

	pending []outgoing      // of the current write
	ids     map[string]bool // that its messages came with
}

// outgoing is a message on its way to a stream.
type outgoing struct {
	nats.Msg
	result
	index  int // in the batch
	target *target
	id     string // before overtakers has changed it
	// holdsBack means that the next message of its subject is sent only after the answer.
	holdsBack bool
}

func (s *sink) openStreamWriter(ctx context.Context, claim connectors.Claim, base *writer) (*streamWriter, error) {
	stream, err := s.ensureStream(ctx)
	if err != nil {
		return nil, err
	}

	w := &streamWriter{writer: base, claim: claim, ids: map[string]bool{}, targets: targets{sink: s, log: claim.Log, bySubject: map[string]*target{}}}
	if s.config.Stream != "" || s.subjectPattern() != ">" { // Otherwise it is any stream of the account.
		if _, err := w.targets.add(stream); err != nil {
			return nil, err
		}
	}

	if w.publisher, err = newPublisher(ctx, w.conn); err != nil {
		return nil, w.conn.wrapError("publish to "+s.config.Subject, err)
	}

	if !s.subject.IsFixed() {
		w.conn.denials.publishers.Store(w.publisher, nil)
	}

	return w, nil
}

// Write publishes messages [i, j) of the batch and waits until the streams have them all.
func (w *streamWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	if w.targets.sink.subject.IsFixed() {
		return w.send(ctx, batch, i, j)
	}

	return w.splitter.Write(ctx, i, j, func(ctx context.Context, i, j int) error { return w.send(ctx, batch, i, j) })
}

// send is a batches.Send.
func (w *streamWriter) send(ctx context.Context, batch *message.Batch, i, j int) error {
	defer w.reset()

	var failed connectors.RowsError
	for m := i; m < j; m++ {
		if err := w.addMessage(ctx, batch, m, j-i == 1); err != nil {
			if connectors.Classify(err) != connectors.ClassData {
				return err
			}

			failed.Add(m, err)
		}
	}

	if err := w.publishPending(ctx); err != nil {
		return err
	}

	if doubt := refuseDenied(w.pending); doubt != nil && findTrouble(w.pending) == nil {
		return batches.Doubtful(doubt)
	}

	for k := range w.pending {
		if o := &w.pending[k]; o.err != nil {
			failed.Add(o.index, o.err)
		} else if o.id != "" && !o.isDuplicate {
			w.targets.sink.overtakers.noteStored(o.id)
		}
	}

	if failed.Rows != nil {
		slices.SortFunc(failed.Rows, func(a, b connectors.RowError) int { return a.Index - b.Index })
		failed.Rows = w.addFollowers(failed.Rows, batch, j)
		return failed.Result(j - i)
	}

	for _, t := range w.targets.all {
		if t.messages > 0 {
			t.limits.noteWritten(ctx, t.messages, t.bytes)
		}
	}

	return nil
}

func (w *streamWriter) reset() {
	clear(w.pending)
	w.pending = w.pending[:0]
	clear(w.ids)
	for _, t := range w.targets.all {
		t.messages, t.bytes = 0, 0
	}
}

// addMessage adds message m to the current write.
func (w *streamWriter) addMessage(ctx context.Context, batch *message.Batch, m int, isAlone bool) error {
	subject, _, err := w.subjects.Of(batch, m)
	if err != nil {
		return w.conn.client.wrapError("publish", err)
	}

	t, err := w.targets.find(ctx, subject)
	if err == nil {
		err = w.input.refuseLoop(subject, t.config().Name)
	}

	if err != nil {
		w.subjects.Forget(subject)
		return err
	}

	if t.messages == 0 && !isAlone && t.refusesWhenFull() {
		if _, err := t.stream.Info(ctx); err != nil {
			return w.conn.wrapError("publish to "+subject, err)
		}
	}

	o := outgoing{Msg: nats.Msg{Subject: subject}, index: m, target: t}
	if err := w.fill(&o.Msg, batch, m, t.config().AllowMsgTTL); err != nil {
		return w.conn.client.wrapError("publish to "+subject, err)
	}

	if len(o.Data) == 0 && o.Header.Get("Status") != "" && !w.claim.Spec.FaithfulCopy {
		return w.conn.client.wrapError("publish to "+subject, errLooksLikeStatus)
	}

	if o.id = o.Header.Get(jetstream.MsgIDHeader); o.id != "" {
		w.chooseID(&o)
	}

	o.holdsBack = !t.reserve(o.Size()) || o.id != "" && keepsLatest(t.config())
	w.pending = append(w.pending, o)
	return nil
}

// publishPending sends as many messages at once as their order allows. After trouble it sends no more.
// It returns an error only if the run has to end.
func (w *streamWriter) publishPending(ctx context.Context) error {
	for rest := w.pending; len(rest) > 0; {
		if err := w.gate(); err != nil {
			return err
		}

		window := rest[:countIndependent(rest)]
		rest = rest[len(window):]

		hook.At("keyed.before-send")
		w.publish(ctx, window)
		hook.At("keyed.answered")
		if w.copiesIDs() {
			w.resendMistaken(ctx, window)
		}

		if trouble := findTrouble(window); trouble != nil {
			for k := range rest {
				rest[k].err = trouble
			}

			break
		}
	}

	return nil
}

// publish sends messages at once, and notes their results.
func (w *streamWriter) publish(ctx context.Context, window []outgoing) {
	results := w.publisher.publish(ctx, len(window), func(k int) nats.Msg {
		msg := window[k].Msg
		if w.config.Domain != "" && strings.HasPrefix(msg.Subject, "$KV.") {
			msg.Subject = w.config.apiPrefix() + msg.Subject // A leaf node passes on no other subject of a bucket.
		}

		return msg
	})

	for k, result := range results {
		o := &window[k]
		if o.result = result; o.err != nil {
			o.err = w.conn.wrapError("publish to "+o.Subject, o.target.explainRefusal(ctx, len(o.Data), o.err))
		}

		if o.isDenied {
			w.subjects.Forget(o.Subject)
		}
	}
}

// findTrouble returns the first error that cannot be the fault of its message.
func findTrouble(window []outgoing) error {
	for k := range window {
		if err := window[k].err; err != nil && !window[k].isDenied && connectors.Classify(err) != connectors.ClassData {
			return err
		}
	}

	return nil
}

// Close implements connectors.Writer.
func (w *streamWriter) Close() error {
	w.conn.denials.publishers.Delete(w.publisher)
	_ = w.publisher.subscription.Unsubscribe()
	return w.writer.Close()
}
