package sourcetest

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// behaviours are in the order in which they run. The basic ones come first.
var behaviours = []behaviour{
	{"partitions are stable", always, partitionsStable},
	{"identity is stable", always, identityStable},
	{"order and counters", always, orderAndCounters},
	{"position after each record of a batch", always, positionAfter},
	{"resume at every stored position", canResume, resumeEverywhere},
	{"nothing lost or repeated over many runs", func(subject *Subject) bool { return subject.Resumes && subject.Append != nil }, manyReopens},
	{"settle keeps all later records", canResume, settlePrefix},
	{"settle twice and in the middle of a batch", canResume, settleRepeated},
	{"unsettled records come again", func(subject *Subject) bool { return subject.Redelivers }, redelivered},
	{"end of input, then growth", func(subject *Subject) bool { return subject.Ends && subject.Append != nil }, endThenGrowth},
	{"waits at the end, then growth", func(subject *Subject) bool { return !subject.Ends && subject.Append != nil }, waitThenGrowth},
	{"close while Read waits for records", func(subject *Subject) bool { return !subject.Ends && subject.Append != nil }, closeWhileWaiting},
	{"cancel while Read waits for records", func(subject *Subject) bool { return !subject.Ends && subject.Append != nil }, cancelWhileWaiting},
	{"close while Read waits for memory", always, closeWhileStarved},
	{"bounded memory with a stalled consumer", canAppend, boundedMemory},
	{"lost head is a gap", func(subject *Subject) bool { return subject.LoseHead != nil }, lostHead},
	{"head lost while reading is a gap", func(subject *Subject) bool { return subject.LoseHead != nil }, lostHeadWhileReading},
	{"head lost before the position is not a gap", func(subject *Subject) bool { return subject.LoseHead != nil }, lostHeadBehind},
	{"lost tail is a gap", func(subject *Subject) bool { return subject.LoseTail != nil }, lostTail},
	{"replaced data is reported", func(subject *Subject) bool { return subject.Replace != nil }, replacedData},
	{"rejected record leaves the others", func(subject *Subject) bool { return subject.AppendBad != nil }, rejectedDropped},
	{"refused rejection stops before the record", func(subject *Subject) bool { return subject.AppendBad != nil }, rejectedStops},
	{"backlog grows while nobody reads", func(subject *Subject) bool { return subject.Measures && subject.Append != nil }, backlogGrows},
}

func partitionsStable(r *rig) {
	r.appendRecords(3)
	a, b := r.subject.Open(r.T), r.subject.Open(r.T)
	defer a.Close()
	defer b.Close()
	first, again := r.testedPartition(a), r.testedPartition(b)
	if first.ID != again.ID || first.Node != again.Node || first.PartSource != again.PartSource || first.PartNumber != again.PartNumber {
		r.Errorf("the partition is %+v at first and then %+v", first, again)
	}

	if err := a.Check(r.timeoutContext()); err != nil {
		r.Errorf("check: %v", err)
	}

	parts, err := a.Partitions(r.timeoutContext())
	if err != nil {
		r.Fatal(err)
	}

	seen := map[string]bool{}
	for _, partition := range parts {
		if partition.ID == "" || seen[partition.ID] {
			r.Errorf("partition id %q is empty or listed twice", partition.ID)
		}

		seen[partition.ID] = true
	}
}

func identityStable(r *rig) {
	r.appendRecords(10)
	src := r.subject.Open(r.T)
	partition := r.testedPartition(src)
	first, err := src.Identify(r.timeoutContext(), partition, "")
	if err != nil {
		r.Fatalf("identify at the first claim: %v", err)
	}

	if err := src.Close(); err != nil {
		r.Fatal(err)
	}

	r.appendRecords(10)
	src = r.subject.Open(r.T)
	defer src.Close()
	again, err := src.Identify(r.timeoutContext(), partition, first)
	if err != nil {
		r.Fatalf("identify after growth: %v", err)
	}

	if again != first {
		// A source may refine its identity (a file shorter than the hashed head),
		// but then the refined one has to stay.
		third, err := src.Identify(r.timeoutContext(), partition, again)
		if err != nil || third != again {
			r.Errorf("identity %q, then %q, then %q (%v)", first, again, third, err)
		}
	}
}

func (r *rig) recordCount() int {
	if r.subject.Append == nil {
		return r.subject.Preloaded
	}

	return r.harness.Records
}

func orderAndCounters(r *rig) {
	r.appendRecords(r.recordCount())
	run := r.startRun(message.Position{}, "", 0)
	defer run.close()
	read := 0
	run.readTo(r.appended, func(batch *message.Batch) { read += batch.Read })
	if read != run.next {
		r.Errorf("the batches' Read add up to %d, not %d (invariant 4)", read, run.next)
	}

	if lag := run.reader.Lag(); lag > 0 {
		r.Errorf("lag %d at the end of the data", lag)
	}

	if r.subject.Ends {
		if batch, err := run.reader.Read(r.timeoutContext()); !errors.Is(err, connectors.ErrEndOfInput) || batch != nil {
			r.Errorf("at the end: batch %v, error %v; want ErrEndOfInput alone", batch != nil, err)
		}
	}
}

func positionAfter(r *rig) {
	r.appendRecords(r.recordCount())
	run := r.startRun(message.Position{}, "", 0)
	defer run.close()
	inside := false
	for tries := 0; tries < 10 && !inside; tries++ { // the messages of a queue may come one by one
		if tries > 0 && r.subject.Append != nil {
			r.appendRecords(r.recordCount())
		}

		end := run.readTo(r.appended, func(batch *message.Batch) {
			inside = inside || batch.Len() > 1
			if batch.Len() > 1 && batch.Positions == nil {
				r.Error("a batch of several messages has no Positions: it could not be cut")
			}
		})

		// A queue limits its unacknowledged messages, so the next try would stall.
		if err := run.reader.Settle(r.timeoutContext(), end); err != nil {
			r.Fatalf("settle: %v", err)
		}
	}

	if err := connectors.Finish(r.timeoutContext(), run.reader); err != nil {
		r.Errorf("finish: %v", err)
	}

	if !inside {
		r.Error("no batch had more than one message")
	}
}

// resumeEverywhere opens a reader at the position after each record and expects the next
// record. Some of the readers read to the end.
func resumeEverywhere(r *rig) {
	r.appendRecords(min(r.recordCount(), 150))
	run := r.startRun(message.Position{}, "", 0)
	var all []message.Position
	run.readTo(r.appended, func(batch *message.Batch) {
		for i := range batch.Len() {
			all = append(all, batch.PositionAfter(i))
		}
	})
	id := run.claim.Record.Source
	run.close()
	whole := 0
	for i, position := range all[:len(all)-1] {
		again := r.startRun(position, id, i+1)
		batch := again.readBatch()
		if batch.From.Compare(position) != 0 {
			r.Errorf("opened at %q, but the first batch begins at %q", position.Sort, batch.From.Sort)
		}

		for j := range min(batch.Len(), len(all)-i-1) {
			if got, want := batch.PositionAfter(j), all[i+1+j]; got.Compare(want) != 0 {
				r.Fatalf("record %d has the position %q after a resume and %q before", i+1+j, got.Sort, want.Sort)
			}
		}

		batch.Release()
		if i%29 == 0 {
			again.readTo(r.appended, nil)
			whole++
		}

		again.close()
	}

	// At the end of the data, no source may return a record.
	if r.subject.Ends {
		again := r.startRun(all[len(all)-1], id, r.appended)
		if _, err := again.reader.Read(r.timeoutContext()); !errors.Is(err, connectors.ErrEndOfInput) {
			r.Errorf("resumed at the end: %v, want ErrEndOfInput", err)
		}

		again.close()
	}
}

// manyReopens ends runs at random records, sometimes inside a batch, while the data grows.
func manyReopens(r *rig) {
	total := r.harness.Records
	r.appendRecords(total / 4)
	position, id, next := message.Position{}, "", 0
	for next < total {
		if r.appended < total && (r.rng.IntN(2) == 0 || next == r.appended) {
			r.appendRecords(min(total-r.appended, 1+r.rng.IntN(total/4)))
		}

		run := r.startRun(position, id, next, withBatchSize(1+r.rng.IntN(40)))
		id = run.claim.Record.Source
		for run.next < r.appended {
			batch := run.readBatch()
			stop := r.rng.IntN(3) == 0
			if stop && batch.Len() > 0 {
				cut := r.rng.IntN(batch.Len())
				position, next = batch.PositionAfter(cut), run.next-batch.Len()+cut+1
			} else {
				position, next = batch.End, run.next
			}

			batch.Release()
			if stop {
				break
			}

			if r.rng.IntN(4) == 0 {
				if err := run.reader.Settle(r.timeoutContext(), position); err != nil {
					r.Errorf("settle: %v", err)
				}
			}
		}

		run.close()
	}
}

// settlePrefix reads more than it settles, like the pipeline, and resumes at the settled
// position. All later records must still exist (invariant 2).
func settlePrefix(r *rig) {
	r.appendRecords(r.recordCount())
	run := r.startRun(message.Position{}, "", 0)
	third := run.readTo(r.appended/3, nil)
	next := run.next
	run.readTo(r.appended, nil)
	if err := run.reader.Settle(r.timeoutContext(), third); err != nil {
		r.Fatalf("settle: %v", err)
	}

	id := run.claim.Record.Source
	run.close()
	if r.subject.Held != nil {
		if held := r.subject.Held(r.T); held > next {
			r.Errorf("the source lost everything before record %d, but was settled to %d (invariant 2)", held, next)
		}
	}

	again := r.startRun(third, id, next)
	defer again.close()
	end := again.readTo(r.appended, nil)
	if r.subject.Held != nil {
		if err := again.reader.Settle(r.timeoutContext(), end); err != nil {
			r.Fatalf("settle: %v", err)
		}

		if held := r.subject.Held(r.T); held != r.appended {
			r.Errorf("all %d records are settled, but the source holds them from %d on", r.appended, held)
		}
	}
}

// redelivered settles some records. The next reader must get exactly the others, in any order.
func redelivered(r *rig) {
	r.appendRecords(r.recordCount())
	run := r.startRun(message.Position{}, "", 0)
	settled := 0
	for settled == 0 {
		batch := run.readBatch()
		if cut := batch.Len() / 2; run.next > r.appended/3 {
			settled = run.next - batch.Len() + cut + 1
			if err := run.reader.Settle(r.timeoutContext(), batch.PositionAfter(cut)); err != nil {
				r.Fatalf("settle: %v", err)
			}
		}

		batch.Release()
	}

	run.close()
	missing := map[string]bool{}
	for i := range r.appended {
		payload := string(r.subject.Payload(i))
		if place, ok := run.read[payload]; !ok || place >= settled {
			missing[payload] = true
		}
	}

	again := r.startRun(message.Position{}, run.claim.Record.Source, settled)
	defer again.close()
	for len(missing) > 0 {
		batch, err := again.reader.Read(r.timeoutContext())
		if err != nil {
			r.Fatalf("%d of %d unsettled records did not come again: %v", len(missing), r.appended-settled, err)
		}

		for i := range batch.Len() {
			if payload := string(batch.Payload(i)); !missing[payload] {
				r.Errorf("record %.80s was settled or delivered already", payload)
			} else {
				delete(missing, payload)
			}
		}

		batch.Release()
	}
}

func settleRepeated(r *rig) {
	r.appendRecords(r.recordCount())
	run := r.startRun(message.Position{}, "", 0)
	batch := run.readBatch()
	for batch.Len() == 0 { // a batch may only move the position
		batch.Release()
		batch = run.readBatch()
	}

	first := batch.PositionAfter(0)
	batch.Release()
	for range 2 {
		if err := run.reader.Settle(r.timeoutContext(), first); err != nil {
			r.Errorf("settle: %v", err)
		}
	}

	id := run.claim.Record.Source
	run.close()
	again := r.startRun(first, id, 1)
	defer again.close()
	again.readTo(r.appended, nil)
}

func endThenGrowth(r *rig) {
	r.appendRecords(7)
	run := r.startRun(message.Position{}, "", 0)
	defer run.close()
	for range 3 {
		run.readTo(r.appended, nil)
		for range 2 {
			if batch, err := run.reader.Read(r.timeoutContext()); !errors.Is(err, connectors.ErrEndOfInput) || batch != nil {
				r.Fatalf("at the end: batch %v, error %v; want ErrEndOfInput alone", batch != nil, err)
			}
		}

		r.appendRecords(5)
	}

	run.readTo(r.appended, nil)
}

func waitThenGrowth(r *rig) {
	r.appendRecords(7)
	run := r.startRun(message.Position{}, "", 0)
	defer run.close()
	run.readTo(r.appended, nil)
	c := run.readInBackground(r.timeoutContext())
	run.wantBlocked(c, "there is nothing to read")
	r.appendRecords(5)
	res := run.waitForRead(c, "there are new records")
	if res.err != nil {
		r.Fatalf("read after growth: %v", res.err)
	}

	run.checkBatch(res.batch)
	res.batch.Release()
	run.readTo(r.appended, nil)
}

func closeWhileWaiting(r *rig) {
	r.appendRecords(3)
	run := r.startRun(message.Position{}, "", 0)
	run.readTo(r.appended, nil)
	c := run.readInBackground(r.Context())
	run.wantBlocked(c, "there is nothing to read")
	run.close()
	if res := run.waitForRead(c, "the reader was closed"); res.err == nil {
		r.Error("a closed reader returned a batch")
	}
}

func cancelWhileWaiting(r *rig) {
	r.appendRecords(3)
	run := r.startRun(message.Position{}, "", 0)
	defer run.close()
	run.readTo(r.appended, nil)
	ctx, cancel := context.WithCancel(r.Context())
	c := run.readInBackground(ctx)
	run.wantBlocked(c, "there is nothing to read")
	cancel()
	if res := run.waitForRead(c, "its context ended"); !errors.Is(res.err, context.Canceled) {
		r.Errorf("cancelled Read: %v, want context.Canceled", res.err)
	}

	// A cancelled Read loses nothing.
	r.appendRecords(4)
	run.readTo(r.appended, nil)
}

// closeWhileStarved lets another user hold the whole budget.
func closeWhileStarved(r *rig) {
	r.appendRecords(10)
	run := r.startRun(message.Position{}, "", 0, withBudget(1<<20))
	elsewhere, err := message.NewPool(run.claim.Budget, 1<<20).Get(r.timeoutContext())
	if err != nil {
		r.Fatal(err)
	}
	defer elsewhere.Release()
	c := run.readInBackground(r.Context())
	run.wantBlocked(c, "there is no memory (invariant 8)")
	run.close()
	if res := run.waitForRead(c, "the reader was closed"); res.err == nil {
		r.Error("a closed reader returned a batch")
	}
}

// boundedMemory releases no batch. The reader has to stop within its budget and continue
// when one batch is released (invariant 8).
func boundedMemory(r *rig) {
	const size = 1 << 20
	each := len(r.subject.Payload(0)) + 1
	want := 3*size/each + 1
	r.appendRecords(want)
	run := r.startRun(message.Position{}, "", 0, withBudget(size), withBatchSize(1000))
	defer run.close()
	var held []*message.Batch
	bytes := 0
	hold := func(res readResult) {
		r.Helper()
		if res.err != nil {
			r.Fatalf("read: %v", res.err)
		}

		run.checkBatch(res.batch)
		held = append(held, res.batch)
		if bytes += res.batch.Bytes(); bytes > size+size/2 {
			r.Fatalf("%d bytes in batches against a budget of %d (invariant 8)", bytes, size)
		}
	}
	hold(run.waitForRead(run.readInBackground(r.Context()), "there are records and memory"))
	for stalled := false; !stalled; {
		c := run.readInBackground(r.Context())
		select {
		case res := <-c:
			hold(res)
		case <-time.After(r.harness.Blocked):
			stalled = true
			bytes -= held[0].Bytes()
			held[0].Release()
			held = held[1:]
			hold(run.waitForRead(c, "memory came back"))
		}
	}

	for _, batch := range held {
		batch.Release()
	}

	run.readTo(want, nil)
}

// wantStopped expects an error for a lost position when the run opens or at its first Read.
// Read must never return a record.
func (r *rig) wantStopped(position message.Position, id string, next int, want ...error) {
	r.Helper()
	run, err := r.tryStartRun(position, id, next)
	if err == nil {
		defer run.close()
		var batch *message.Batch
		batch, err = run.reader.Read(r.timeoutContext())
		if err == nil {
			r.Fatalf("a silent jump: Read returned %d messages, the first %.80q (invariant 10)", batch.Len(), first(batch))
		}
	}

	for _, w := range want {
		if errors.Is(err, w) {
			return
		}
	}

	r.Errorf("got %v, want one of %v", err, want)
}

func first(batch *message.Batch) []byte {
	if batch.Len() == 0 {
		return nil
	}

	return batch.Payload(0)
}

func (r *rig) positions(total int) (at []message.Position, id string) {
	r.Helper()
	run := r.startRun(message.Position{}, "", 0)
	defer run.close()
	at = append(at, message.Position{})
	run.readTo(total, func(batch *message.Batch) {
		for i := range batch.Len() {
			at = append(at, batch.PositionAfter(i))
		}
	})
	return at, run.claim.Record.Source
}

func lostHead(r *rig) {
	r.appendRecords(20)
	at, id := r.positions(20)
	r.subject.LoseHead(r.T, 10)
	r.wantStopped(at[4], id, 4, connectors.ErrGap)
}

func lostHeadWhileReading(r *rig) {
	r.appendRecords(20)
	run := r.startRun(message.Position{}, "", 0, withBatchSize(2))
	defer run.close()
	run.readTo(2, nil)
	r.subject.LoseHead(r.T, 15)
	// Records that the reader had already fetched may come first, in order.
	for {
		batch, err := run.reader.Read(r.timeoutContext())
		if err != nil {
			if !errors.Is(err, connectors.ErrGap) && run.next < 15 {
				r.Errorf("got %v after record %d, want ErrGap", err, run.next)
			}

			return
		}

		run.checkBatch(batch) // fails after a jump
		batch.Release()
		if run.next == 20 {
			return
		}
	}
}

func lostHeadBehind(r *rig) {
	r.appendRecords(20)
	at, id := r.positions(20)
	r.subject.LoseHead(r.T, 10)
	run := r.startRun(at[10], id, 10)
	defer run.close()
	run.readTo(20, nil)
}

func lostTail(r *rig) {
	r.appendRecords(20)
	at, id := r.positions(20)
	r.subject.LoseTail(r.T, 10)
	r.wantStopped(at[15], id, 15, connectors.ErrGap)
}

func replacedData(r *rig) {
	r.appendRecords(20)
	at, id := r.positions(20)
	r.subject.Replace(r.T)
	r.wantStopped(at[5], id, 5, connectors.ErrGap, checkpoint.ErrForeign)
}

func rejectedDropped(r *rig) {
	r.appendRecords(3)
	r.subject.AppendBad(r.T)
	r.appendRecords(3)
	r.subject.AppendBad(r.T) // at the end: the batch must cover its position too
	var bad []connectors.BadRecord
	run := r.startRun(message.Position{}, "", 0, withReject(func(_ context.Context, b connectors.BadRecord) error {
		bad = append(bad, b)
		return nil
	}))
	read, dropped := 0, 0
	var end message.Position
	for read < 8 {
		batch := run.readBatch()
		read, dropped, end = read+batch.Read, dropped+batch.Dropped, batch.End
		batch.Release()
	}

	if run.next != 6 || dropped != 2 || read != 8 || len(bad) != 2 {
		r.Errorf("%d records, %d read, %d dropped, %d rejected; want 6, 8, 2, 2 (invariant 4)", run.next, read, dropped, len(bad))
	}

	for _, b := range bad {
		if b.Err == nil || b.Place == "" {
			r.Errorf("a rejected record without its reason or place: %+v", b)
		}
	}

	id := run.claim.Record.Source
	run.close()
	if r.subject.Resumes {
		r.appendRecords(2)
		again := r.startRun(end, id, 6)
		defer again.close()
		again.readTo(8, nil)
	}
}

var errStop = errors.New("the route's rule is to stop")

func rejectedStops(r *rig) {
	r.appendRecords(3)
	r.subject.AppendBad(r.T)
	r.appendRecords(3)
	run := r.startRun(message.Position{}, "", 0, withReject(func(context.Context, connectors.BadRecord) error { return errStop }))
	var end message.Position
	for {
		batch, err := run.reader.Read(r.timeoutContext())
		if err != nil {
			if !errors.Is(err, errStop) {
				r.Errorf("got %v, want the error that Reject returned", err)
			}

			break
		}

		run.checkBatch(batch)
		end = batch.End
		batch.Release()
	}

	if run.next != 3 && !r.subject.Unordered {
		r.Errorf("%d records before the stop, want all 3 (invariant 12)", run.next)
	}

	id := run.claim.Record.Source
	run.close()
	if !r.subject.Resumes {
		return
	}

	// If Reject returns nil, a later run resumes at the same record.
	calls, dropped := 0, 0
	again := r.startRun(end, id, 3, withReject(func(context.Context, connectors.BadRecord) error { calls++; return nil }))
	defer again.close()
	again.readTo(6, func(batch *message.Batch) { dropped += batch.Dropped })
	if calls != 1 || dropped != 1 {
		r.Errorf("after the stop: %d rejected, %d dropped; want 1 and 1", calls, dropped)
	}
}

func backlogGrows(r *rig) {
	r.appendRecords(r.recordCount())
	run := r.startRun(message.Position{}, "", 0)
	defer run.close()
	half := run.readTo(r.appended/2, nil)
	end := run.readTo(r.appended, nil)

	source := r.subject.Open(r.T)
	defer source.Close()
	meter, ok := connectors.As[connectors.Backlogger](source)
	if !ok {
		r.Fatalf("%T is not a Backlogger", source)
	}

	measure := func() (atHalf, atEnd int64) {
		r.Helper()
		from := []connectors.Committed{{Partition: run.partition, Position: encodeAndDecode(r.T, half)}, {Partition: run.partition, Position: encodeAndDecode(r.T, end)}}
		got, err := meter.Backlogs(r.timeoutContext(), from)
		if err != nil || len(got) != 2 {
			r.Fatalf("backlogs %v %v", got, err)
		}

		return got[0].Count, got[1].Count
	}
	before, none := measure()
	if before <= 0 || none != 0 {
		r.Errorf("backlog %d from the middle and %d at the end", before, none)
	}

	r.appendRecords(10)
	after, some := measure()
	if after <= before || some <= 0 || after-before != some {
		r.Errorf("after growth the backlog is %d from the middle, was %d, and %d at the old end", after, before, some)
	}
}
