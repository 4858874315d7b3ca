package filesource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// noFile is the identity in a position after a file was taken away. Older releases find that no file has it.
const noFile = "v1:-:none:0:0"

// replacedNumbers is how many numbers a file uses up if it is replaced before its first commit. Dead letters and
// handlers may have seen its records, and would take others with the same numbers for repeats.
const replacedNumbers = 1_000_000_000

// takingPoll is how often a run that exits at the end of its input looks at what it waits for.
// Hundreds of runs may wait for writers at once, so they look less often.
const takingPoll, writerPoll = 20 * time.Millisecond, 250 * time.Millisecond

// These errors stay inside takingReader.
var (
	errWaiting   = errors.New("waiting for a commit, or for time to pass")
	errLookAgain = errors.New("the file has changed")
	errCorrected = errors.New("another file replaces one of which nothing was committed")
)

// takingReader reads the files of one name, one after another, and deletes or moves each once its records are durable.
//
// Only a higher position can be committed, so two numbers between the files have no record. If a file ends at
// number n, then n+1 says that it was taken away, and n+2 names the next file. That file begins at n+2 whether or
// not n+1 was committed, and only after n+2 is durable. So no number ever stands for records of two files.
// A file that grows after it was taken away is named again in the same way (see lingeringFiles).
type takingReader struct {
	source *Source
	claim  connectors.Claim
	name   string
	life   wait.Lifetime

	settled atomic.Int64 // the number of the durable position; -1 until Settle is called, as in a preview
	lag     atomic.Int64
	typed   atomic.Pointer[records.TypedReader]

	mu          sync.Mutex
	at          records.Position // after the last batch
	hasPosition bool             // at was delivered, by this run or an earlier one
	awaited     int64            // nothing is read until this number is settled
	file        *takenFile       // nil if none is open
	isTaken     bool             // the file of at was taken away, and no batch has said so
	hasSaidEnd  bool             // at was delivered with AtEnd, so the next run won't miss its file
	lingering   lingeringFiles
	state       idle.State
	hasFailed   bool // to take the file away
}

// takenFile is the file that a takingReader has open.
type takenFile struct {
	*os.File
	path    string            // where it is now
	reader  connectors.Reader // nil until the first read
	isNamed bool              // by the position

	isRemoved bool             // from its folder, so only this descriptor leads to it
	resumeAt  records.Position // where it ended when it was removed

	seal     seal
	since    time.Time // when it got its size and time
	quietAt  time.Time // see isQuiet
	hasGrown bool
	isEnded  bool // it was read to its end
}

func (s *Source) openTaking(claim connectors.Claim) (connectors.Reader, error) {
	name, err := s.FilePath(claim.Partition)
	if err != nil {
		return nil, err
	}

	at, err := records.ParsePosition(claim.Record.Position)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	at.File = cmp.Or(at.File, claim.Record.Source)
	claim.Spec, claim.Log = cmp.Or(claim.Spec, s.Spec), cmp.Or(claim.Log, slog.New(slog.DiscardHandler))
	r := &takingReader{source: s, claim: claim, name: name, life: wait.NewLifetime(), at: at, hasPosition: !claim.Record.Position.IsZero(), awaited: -1}
	r.hasSaidEnd, r.lingering.log = at.AtEnd, claim.Log
	r.settled.Store(-1)
	r.lag.Store(s.BytesAfter(name, at))
	r.inheritFiles()

	if r.isGuessing() {
		s.guessWarning.Do(func() { claim.Log.Warn(guessWarning, logging.Surprise, logging.Event) })
	}

	return r, nil
}

// Read implements connectors.Reader.
func (r *takingReader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for {
		batch, err := r.step(ctx)
		switch {
		case errors.Is(err, errLookAgain):
		case !errors.Is(err, errWaiting):
			return batch, err
		case !r.claim.Spec.ExitOnEmpty:
			return nil, connectors.ErrEndOfInput
		case r.IdleState().Waits == waitsForQuiet:
			_ = wait.Sleep(ctx, writerPoll) // step returns the error
		default:
			_ = wait.Sleep(ctx, takingPoll) // step returns the error
		}
	}
}

func (r *takingReader) step(ctx context.Context) (*message.Batch, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := cmp.Or(r.life.Err(), ctx.Err()); err != nil {
		return nil, err
	}

	r.state = idle.State{IsBusy: true}
	r.reviewLingering()
	if r.isTaken && !(r.hasSaidEnd && r.holdsRemovedFile()) {
		return r.emptyBatch(records.Position{Record: r.at.Number() + 1, AtEnd: true, File: noFile}), nil
	}

	if r.file == nil {
		if err := r.openFile(); errors.Is(err, errCorrected) {
			r.claim.Log.Warn(r.name+" was replaced before any of its records were committed, so the new file is loaded instead", logging.Surprise, logging.Event)
			return r.emptyBatch(records.Position{Record: r.at.Number() + replacedNumbers, AtEnd: true, File: noFile}), nil
		} else if err != nil {
			return nil, err
		}
	}

	if r.source.isBeingFilled(r.file.File, r.name) && r.file.isAtPath() {
		r.state.Waits = waitsForWriter
		return nil, errWaiting
	}

	if err := r.lookAtFile(); err != nil {
		return nil, r.closeIfChanged(err)
	}

	switch f := r.file; {
	case !f.isNamed && !f.isRemoved && !f.isAtPath():
		return nil, r.closeIfChanged(errLookAgain)
	case r.source.Now().Sub(f.since) < r.source.Config.UnchangedFor:
		r.state.Waits = waitsForUpload
		return nil, errWaiting
	case r.settled.Load() < r.awaited:
		return nil, errWaiting
	case r.claim.Spec.ExitOnEmpty && r.mayGrowUnseen(f): // this run takes its last file after its last Read
		r.state.Waits = waitsForQuiet
		return nil, errWaiting
	}

	return r.readFile(ctx)
}

// openFile opens the file of the position, or else the next one. If there is none, it returns ErrEndOfInput.
func (r *takingReader) openFile() (err error) {
	files, err := r.source.openCandidates(r.name)
	if err != nil {
		return err
	}

	defer func() { closeFiles(files) }()

	hasName := r.at.File != "" && r.at.File != noFile && !r.isTaken
	own := slices.IndexFunc(files, func(f *os.File) (isOwn bool) {
		if hasName && err == nil {
			isOwn, err = r.isOwnFile(f)
		}

		return isOwn
	})

	switch isMissing := own < 0 && hasName; {
	case err != nil:
		return err
	case isMissing && !r.at.AtEnd && len(files) > 0 && r.at.Record == 0 && commitsAtomically(r.claim.Spec):
		return errCorrected
	case isMissing && !r.at.AtEnd:
		return r.gapError(fmt.Errorf("deleted or replaced before it was read to its end: the position is record %d at byte %d", r.at.Record, r.at.Offset))
	case own < 0 && (!isMissing || len(files) > 0) && r.resumeLingering(): // a missing file may be on an empty mount
		return nil
	case len(files) == 0 && len(r.lingering.files) > 0:
		if r.lag.Store(0); slices.ContainsFunc(r.lingering.files, hasUnreadRest) {
			r.state.Waits = waitsForNextFile
		}

		return errWaiting
	case len(files) == 0:
		_ = os.Remove(asideDirectory(r.name)) // a crash may have left it empty
		r.state = idle.State{}
		r.lag.Store(0)
		return connectors.ErrEndOfInput
	}

	next := max(own, 0)
	r.file = &takenFile{File: files[next], path: files[next].Name(), isNamed: own >= 0, since: r.source.Now()}
	files = slices.Delete(files, next, next+1)
	r.lingering.forget(r.file)

	return nil
}

// gapError says what happened to the file of the position.
func (r *takingReader) gapError(happened error) error {
	read := remedy.Count(r.at.Record)
	if _, err := os.Lstat(r.name); err != nil || r.at.Base > 0 && !(remedy.Partition{Spec: r.claim.Spec}).RestartsAlone() {
		read = remedy.Unknown // after a gap the numbers begin at 0, and such an output can't go back
	}

	return remedy.FileChanged(read).Attach(fmt.Errorf("%w: %s was %w", connectors.ErrGap, r.name, happened))
}

// commitsAtomically reports whether the output has no record that the position doesn't cover.
func commitsAtomically(spec *route.Spec) bool {
	_, isComposed := spec.Output.Config.(route.Composed)
	output := spec.Output.SinkCapabilities()

	return !isComposed && output.Repeat == route.RepeatByTransaction && !output.Load
}

// lookAtFile updates the seal. It returns errLookAgain if the file has lost content that it had.
func (r *takingReader) lookAtFile() error {
	f, before := r.file, r.file.seal
	if err := f.updateSeal(r.source.Now); err != nil || !f.isNamed || f.seal == before {
		return err
	}

	r.at.Seal = f.seal.String()
	if before != (seal{}) && f.seal.size > before.size {
		r.at.AtEnd = false
	}

	return nil
}

func (f *takenFile) updateSeal(clock func() time.Time) error {
	now, err := readSeal(f.File, f.seal)
	if err != nil || now == f.seal {
		return err
	}

	if f.seal != (seal{}) {
		if isSame, err := now.continues(f.File, f.seal); !isSame || err != nil {
			return cmp.Or(err, errLookAgain)
		}

		if now.size > f.seal.size {
			f.hasGrown, f.isEnded = true, false
		}

		if now.size > f.seal.size || now.modified != f.seal.modified {
			f.since = clock()
			f.quietAt = f.since.Add(writerPatience)
		}
	}

	f.seal = now
	return nil
}

func (f *takenFile) isAtPath() bool {
	info, err := f.Stat()
	return err == nil && isAt(f.path, info)
}

// closeIfChanged closes the file after errLookAgain. The next step then decides whether records are lost.
func (r *takingReader) closeIfChanged(err error) error {
	if errors.Is(err, errLookAgain) {
		r.closeFile()
	}

	return err
}

// readFile returns the next batch of the open file. A file that follows another one is first only tried, and the
// batch that names it is returned instead. So a file without records needs no commit.
func (r *takingReader) readFile(ctx context.Context) (*message.Batch, error) {
	f := r.file
	isTrial := !f.isNamed && r.hasPosition
	if isTrial && r.settled.Load() < r.at.Number() {
		return nil, errWaiting
	}

	if f.reader == nil {
		if err := r.openReader(isTrial); err != nil {
			return nil, err
		}
	}

	before := f.seal
	batch, readErr := f.reader.Read(ctx)
	r.lag.Store(f.reader.Lag())

	err := r.lookAtFile()
	switch {
	case batch != nil && err == nil && !isTrial:
		return batch, r.adopt(batch)
	case batch != nil:
		batch.Release()
	}

	switch {
	case errors.Is(err, errLookAgain) && batch != nil && !isTrial:
		return nil, r.gapError(fmt.Errorf("%w while it was read", records.ErrRewritten))
	case err != nil:
		return nil, r.closeIfChanged(err)
	case batch != nil:
		return r.nameFile(false)
	case !errors.Is(readErr, connectors.ErrEndOfInput) && !errors.Is(readErr, records.ErrReplaced):
		return nil, readErr
	case f.seal != before:
		return nil, errLookAgain
	}

	return r.reachEnd()
}

// openReader prepares decoding the file. Its reader counts records from the beginning of the file.
func (r *takingReader) openReader(isTrial bool) error {
	f, claim, at := r.file, r.claim, r.file.resumeAt
	if f.isNamed {
		at = r.at
	}

	claim.Record = checkpoint.Record{}
	if base := at.Base; isTrial {
		claim.Log, claim.Dropped = slog.New(slog.DiscardHandler), new(connectors.DroppedFields)
		claim.Reject = func(context.Context, connectors.BadRecord) error { return nil }
	} else if base == 0 {
		claim.Record.Intents = r.claim.Record.Intents
	} else if claim.Reject != nil {
		claim.Reject = func(ctx context.Context, bad connectors.BadRecord) error {
			bad.Ordinal += base
			return r.claim.Reject(ctx, bad)
		}
	}

	at.Base, at.Seal = 0, ""
	if r.source.Config.IsTyped() {
		typed := r.source.NewTypedReader(claim, r.name, at, nil)
		typed.Held, f.reader = f.File, typed
		r.typed.Store(typed)

		return nil
	}

	text, err := r.source.NewReader(f.File, r.name, claim, at)
	if err != nil {
		return err
	}

	text.IsComplete = func() bool { return r.lookAtFile() == nil && r.isComplete(true) }
	text.KeepsFile, f.reader = true, text

	return nil
}

// nameFile returns the batch that moves the position to the first unread record of the open file.
func (r *takingReader) nameFile(isEmpty bool) (*message.Batch, error) {
	f := r.file
	id, err := records.ReadIdentity(f.File, r.source.Shared, records.HeadBytes)
	if err != nil {
		return nil, err
	}

	at := f.resumeAt
	at.File, at.Seal, at.AtEnd = id.String(), f.seal.String(), isEmpty
	if !isEmpty {
		if at.Base = r.at.Number() + 2 - at.Record; r.at.File == noFile {
			at.Base--
		}

		_ = f.reader.Close() // it was a trial
		f.reader, r.awaited = nil, at.Number()
	}

	f.isNamed = true
	return r.emptyBatch(at), nil
}

func (r *takingReader) emptyBatch(end records.Position) *message.Batch {
	batch := message.NewBatch()
	batch.End = end.Encode()
	r.at, r.hasPosition, r.isTaken, r.hasSaidEnd = end, true, false, end.AtEnd

	return batch
}

// adopt turns the positions and numbers of a file into those of the partition.
func (r *takingReader) adopt(batch *message.Batch) error {
	from, fromErr := records.ParsePosition(batch.From)
	end, endErr := records.ParsePosition(batch.End)

	end.Base, end.Seal = r.at.Base, r.file.seal.String()
	from.Base, from.Seal, from.AtEnd = end.Base, end.Seal, false
	batch.From, batch.End, batch.Positions = from.Encode(), end.Encode(), &takenPositioner{end, batch.Positions}
	r.at, r.hasPosition, r.hasSaidEnd, r.file.isNamed = end, true, end.AtEnd, true

	for i := range batch.Len() {
		batch.Msg(i).Ordinal += end.Base
	}

	return cmp.Or(fromErr, endErr)
}

// takenPositioner is the message.Positioner of a batch with this end.
type takenPositioner struct {
	end   records.Position
	inner message.Positioner // of the file
}

func (p *takenPositioner) After(m *message.Message) message.Position {
	at := p.end
	if m.Ordinal+1 != at.Number() {
		at.Offset, at.Record, at.AtEnd, at.Unterminated = m.Next, m.Ordinal+1-at.Base, false, false
	}

	return at.Encode()
}

// Waits implements connectors.WaitCounter.
func (r *takingReader) Waits() (begun, ended int64) {
	if typed := r.typed.Load(); typed != nil {
		return typed.Waits()
	}

	return 0, 0
}

// IdleState implements idle.Reader.
func (r *takingReader) IdleState() idle.State {
	r.mu.Lock()
	defer r.mu.Unlock()

	return idle.State{IsBusy: r.state.IsBusy || r.holdsRemovedFile(), Waits: r.state.Waits}
}

// Lag implements connectors.Reader, in bytes.
func (r *takingReader) Lag() int64 { return r.lag.Load() }

func (r *takingReader) closeFile() {
	if r.file != nil {
		r.detachFile().release(r.claim.Log)
	}
}

// detachFile ends reading the open file, and returns it. It stays open.
func (r *takingReader) detachFile() *takenFile {
	f := r.file
	if f.reader != nil {
		_ = f.reader.Close() // it has only read
	}

	r.file, f.reader, f.isNamed = nil, nil, false
	return f
}

// Close implements connectors.Reader.
func (r *takingReader) Close() error {
	r.life.End()
	r.mu.Lock()
	defer r.mu.Unlock()

	r.leaveFiles()
	r.closeFile()

	return nil
}
