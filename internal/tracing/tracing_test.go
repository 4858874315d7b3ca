package tracing

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/message"
)

const sampledParent, unsampledParent = parentStem + "01", parentStem + "00"

const parentStem = "00-0123456789abcdef0123456789abcdef-00000000000000aa-"

type recorder struct {
	isAway atomic.Bool
	spans  []*Span
	log    strings.Builder
}

func (r *recorder) Export(_ context.Context, spans []*Span) error {
	if r.isAway.Load() {
		return errors.New("away")
	}

	r.spans = append(r.spans, spans...)

	return nil
}

func (*recorder) Close() {}

var testOutput = &Endpoint{Output: "out", Propagates: true}

func (r *recorder) begin(ratio float64, maxSpans int) *Run {
	options := Options{Sampler: Sampler{Ratio: ratio, FollowsParent: true}, MaxSpans: maxSpans, BatchSpans: 10, Delay: time.Second}
	return New(r, options, slog.New(slog.NewTextHandler(&r.log, nil))).Begin(Origin{}, &Endpoint{}, "identity")
}

func fill(batch *message.Batch, n int64, metadata ...string) *message.Batch {
	batch.Clear()
	for i := range n {
		batch.Append(nil, i, i+1)
		for j := 0; j < len(metadata); j += 2 {
			batch.AddText(metadata[j], metadata[j+1])
		}
	}

	return batch
}

func pass(run *Run, batch *message.Batch) {
	run.Read(batch)
	run.To(testOutput).Send(batch)
	run.To(testOutput).Attempted(batch, 0, batch.Len(), nil)
	run.Durable(batch.End)
}

func TestUntracedRecordsAllocateNothing(t *testing.T) {
	unsampled, full := new(recorder).begin(0, 10), new(recorder).begin(1, 0)
	defer unsampled.tracer.Close()
	defer full.tracer.Close()

	batch := message.NewBatch()
	for name, move := range map[string]func(){
		"no tracer":        func() { pass(nil, fill(batch, 100)) },
		"unsampled":        func() { pass(unsampled, fill(batch, 100)) },
		"unsampled parent": func() { pass(unsampled, fill(batch, 100, ParentKey, unsampledParent, StateKey, "a=1")) },
		"full queue":       func() { pass(full, fill(batch, 100, ParentKey, sampledParent, StateKey, "a=1")) },
	} {
		if n := testing.AllocsPerRun(100, move); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

func TestTheNextHopFollowsTheSamplingOfTheFirst(t *testing.T) {
	t.Parallel()
	var hops [3]recorder
	batch := fill(message.NewBatch(), 10_000)
	for i, ratio := range []float64{0.1, 1, 0} {
		run := hops[i].begin(ratio, 20_000)
		pass(run, batch)
		run.tracer.Close()

		if n := len(hops[i].spans); n < 1800 || n > 2200 || n != len(hops[0].spans) {
			t.Errorf("hop %d has %d spans", i, n)
		}
	}
}

func TestABoundedQueueOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var r recorder
		r.isAway.Store(true)
		run := r.begin(1, 50)
		pass(run, fill(message.NewBatch(), 100))

		time.Sleep(50 * time.Second)
		r.isAway.Store(false)
		time.Sleep(time.Minute)
		pass(run, fill(message.NewBatch(), 1))
		run.tracer.Close()

		if log := r.log.String(); len(r.spans) != 52 || !strings.Contains(log, "dropped=150") || strings.Count(log, "\n") > 2 {
			t.Errorf("%d spans, log:\n%s", len(r.spans), log)
		}
	})
}

func TestATraceparentFromAMiddlewareIsContinuedInItsSpelling(t *testing.T) {
	t.Parallel()
	var r recorder
	run, batch := r.begin(1, 10), fill(message.NewBatch(), 1)
	run.Read(batch)
	batch.AddText("Traceparent", sampledParent)
	run.To(testOutput).Send(batch)
	run.End(nil)
	run.tracer.Close()

	want, _ := parseParent([]byte(sampledParent))
	sent, _ := parentOf(batch, 0)
	if batch.MetaLen(0) != 1 || sent == want || sent.TraceID != want.TraceID || r.spans[0].Parent.TraceID != want.TraceID || r.spans[1].Parent.TraceID != want.TraceID {
		t.Errorf("sent %v with spans %v and %v", sent, r.spans[0], r.spans[1])
	}
}

func TestAnInvalidTraceparentStartsANewTrace(t *testing.T) {
	t.Parallel()
	run, batch := new(recorder).begin(1, 10), fill(message.NewBatch(), 1, ParentKey, "nonsense", StateKey, "a=1")
	defer run.tracer.Close()

	pass(run, batch)
	if _, ok := parentOf(batch, 0); !ok || stateOf(batch, 0) != "" {
		t.Errorf("valid: %v, state: %s", ok, stateOf(batch, 0))
	}
}

func FuzzTraceparent(f *testing.F) {
	for _, seed := range []string{"", sampledParent, sampledParent + "-x", "01" + sampledParent[2:] + "-x", "ff" + sampledParent[2:],
		strings.ToUpper(sampledParent), strings.Replace(sampledParent, "aa", "00", 1)} {
		f.Add(seed)
	}

	form := regexp.MustCompile(`(?s)^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}(-.*)?$`)
	forbidden := regexp.MustCompile(`^(ff|00.{54}|.{3}0{32}|.{36}0{16})`)
	f.Fuzz(func(t *testing.T, text string) {
		parent, ok := parseParent([]byte(text))
		text = strings.Trim(text, " \t")
		if ok != (form.MatchString(text) && !forbidden.MatchString(text)) || ok && string(parent.appendParent(nil)[2:53]) != text[2:53] {
			t.Errorf("%q: got %v, %v", text, parent, ok)
		}
	})
}
