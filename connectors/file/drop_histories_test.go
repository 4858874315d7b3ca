package file

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// TestDropFolderHistories draws what partners, operators and owners do to a drop folder. MQB_DROP_HISTORIES is the
// number of histories, and MQB_DROP_SEED the seed of the first.
func TestDropFolderHistories(t *testing.T) {
	t.Parallel()
	count, err := strconv.ParseUint(os.Getenv("MQB_DROP_HISTORIES"), 10, 64)
	if err != nil {
		count = 60
	}

	first, _ := strconv.ParseUint(os.Getenv("MQB_DROP_SEED"), 10, 64)
	for i := range count {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			t.Parallel()
			h := newDropHistory(t, first+i)
			defer func() {
				if t.Failed() {
					t.Logf("%s, %s, move_to %q, writers hidden: %t:\n%s", h.kind, h.cfg.Path, h.cfg.MoveTo, h.hidesWriters, strings.Join(h.steps, "\n"))
				}
			}()

			for range 300 {
				h.step()
			}

			h.calmDown()
			h.judge()
		})
	}
}

// noBirthTime matches a position on a file system where a file that has grown may be a new one.
// TestGapsOfADropFolderThatHasLostNothing pins that gap, and the others that are accepted without a loss.
var noBirthTime = regexp.MustCompile(`"seal":"\d+:\d+:\d+:0:`)

// delivery is a file that a partner has sent.
type delivery struct {
	content  string // as it is by now
	values   []string
	first    int  // how many values it had when it first appeared
	isLost   bool // others have taken it away
	isClosed bool // nothing can be appended; TestRestOfALoadedRowIsAGap pins what would happen

	loadedBefore int  // how many rows the output had when it appeared
	late         int  // how many of its last values were written after it had left its name
	isExposed    bool // a node was lost that may have been the last to have it open
}

type dropHistory struct {
	*dropFolder
	random  *rand.Rand
	isHarsh bool // others take files away
	steps   []string

	deliveries []*delivery
	values     int
	writer     *os.File // has written half of a row
	isMounted  bool
	isAway     bool // the last file has another name for now
	uploads    []*upload
	isAtomic   bool // the output has transactions

	owner      *dropRun   // nil while the partition has no run
	former     []*dropRun // fenced, but not yet ended
	frozen     int        // owners that are inside their gate
	sleepStamp string     // "" unless the partition sleeps

	hasCause  bool // for a gap
	gaps      int
	endsInGap bool
}

func newDropHistory(t *testing.T, seed uint64) *dropHistory {
	h := &dropHistory{random: rand.New(rand.NewPCG(seed, 0)), isMounted: true, sleepStamp: idle.Gone}
	h.dropFolder = newDropFolder(t, dropKinds[h.random.IntN(len(dropKinds))], deleting)
	h.isHarsh = h.oneIn(2)

	if h.oneIn(3) {
		h.cfg.Delete, h.cfg.MoveTo = false, filepath.Join(h.dir, "..", "done")
		must(t, os.Mkdir(h.cfg.MoveTo, 0o700))
	}

	if h.oneIn(3) {
		h.cfg.Path = h.name
	}

	if h.oneIn(5) {
		h.cfg.UnchangedFor = 30 * time.Second
	}

	if h.isAtomic = h.oneIn(2); h.isAtomic {
		h.commitInTransactions()
	}

	h.hidesWriters, h.carryover = h.oneIn(2), &connectors.Carryover{}
	t.Cleanup(func() { must(t, h.carryover.Close()) })

	return h
}

func (h *dropHistory) oneIn(n int) bool { return h.random.IntN(n) == 0 }

func (h *dropHistory) note(format string, args ...any) {
	h.steps = append(h.steps, strings.Repeat("  ", h.frozen)+fmt.Sprintf(format, args...))
}

func (h *dropHistory) step() {
	switch n := h.random.IntN(112); {
	case n >= 110 && h.isMounted:
		h.correctFile()
	case n >= 108:
		h.restartRun()
	case n >= 100 && len(h.uploads) > 0:
		h.continueUpload(h.uploads[h.random.IntN(len(h.uploads))])
	case n < 60:
		h.stepOwner()
	case n < 66 && len(h.former) > 0:
		h.stepFormer()
	case n < 70:
		h.loseOwner(h.oneIn(2))
	// No time passes in the middle of a row. TestRestOfALoadedRowIsAGap pins what would happen.
	case n < 78 && h.writer == nil && len(h.uploads) > 0:
		h.pauseUploads()
	case n < 78 && h.writer == nil:
		h.note("a minute passes")
		h.now = h.now.Add(time.Minute)
	case n < 79 || !h.isMounted:
		h.toggleMount()
	case n < 81 && h.isHarsh:
		h.disturb()
	default:
		h.stepPartner()
	}
}

func (h *dropHistory) toggleMount() {
	h.note("mounted: %t", !h.isMounted)
	if h.isMounted = !h.isMounted; h.isMounted {
		must(h, errors.Join(os.RemoveAll(h.dir), os.Rename(h.dir+".real", h.dir)))
	} else {
		must(h, errors.Join(os.Rename(h.dir, h.dir+".real"), os.Mkdir(h.dir, 0o700)))
	}
}

func (h *dropHistory) hasFile() bool {
	_, err := os.Stat(h.name)
	return err == nil
}

func (h *dropHistory) last() *delivery { return h.deliveries[len(h.deliveries)-1] }

func (h *dropHistory) newValue() string {
	h.values++
	return fmt.Sprint("r", h.values)
}

// stepPartner sends a file if the name is free, or else appends to it.
func (h *dropHistory) stepPartner() {
	switch {
	case h.writer != nil:
		h.note("the row is finished")
		_, err := h.writer.WriteString("\n")
		must(h, errors.Join(err, h.writer.Close()))
		h.writer, h.last().content = nil, h.last().content+"\n"
	case h.isAway:
		h.note("the file is renamed back")
		must(h, os.Rename(h.name+".away", h.name))
		h.isAway = false
	case !h.hasFile():
		h.deliver(h.oneIn(2))
	case !h.last().isClosed && !h.isUploading() && h.oneIn(5):
		value := h.newValue()
		h.note("half of row %s is appended", value)
		h.last().values, h.last().content = append(h.last().values, value), h.last().content+value

		var err error
		h.writer, err = os.OpenFile(h.name, os.O_WRONLY|os.O_APPEND, 0)
		must(h, err)
		_, err = h.writer.WriteString(value)
		if must(h, err); h.oneIn(2) {
			h.stepPartner()
		}
	}
}

func (h *dropHistory) deliver(isInPlace bool) {
	next := &delivery{isClosed: h.kind != "txt" && h.kind != "csv"}
	if len(h.deliveries) > 0 && !h.hasFile() && !h.isUploading() && h.oneIn(3) {
		*next = *h.last()
		next.values, next.isLost, next.late, next.isExposed = slices.Clone(next.values), false, 0, false
	} else {
		for n := h.random.IntN(6); n > 0 || h.kind == "parquet" && len(next.values) == 0; n-- {
			next.values = append(next.values, h.newValue())
		}

		if next.content, next.first = h.content(next.values...), len(next.values); !next.isClosed && h.oneIn(4) {
			next.content, next.isClosed = strings.TrimSuffix(next.content, "\n"), true
		}
	}

	h.note("%q is sent, in place: %t, closed: %t", next.values, isInPlace, next.isClosed)
	h.deliveries, next.loadedBefore = append(h.deliveries, next), len(h.loaded)
	h.awaitTick()
	if isInPlace {
		must(h, os.WriteFile(h.name, []byte(next.content), 0o600))
	} else {
		must(h, errors.Join(os.WriteFile(h.name+".new", []byte(next.content), 0o600), os.Rename(h.name+".new", h.name)))
	}

	if isInPlace && !next.isClosed && h.hidesWriters && h.cfg.UnchangedFor == 0 && h.oneIn(2) {
		h.keepUploading()
	}
}

// correctFile replaces a file that the output has refused from its first row.
// TestCorrectedFileReplacesOneWithoutACommit pins that this is a gap unless the output has transactions.
func (h *dropHistory) correctFile() {
	if !h.hasFile() || h.writer != nil || h.isUploading() || h.last().loadedBefore != len(h.loaded) {
		return
	}

	h.note("the file is refused, and corrected")
	h.loseOwner(true)
	h.last().isLost, h.hasCause = true, h.hasCause || !h.isAtomic
	h.deliver(h.oneIn(2))
}

// disturb does something to the last file that may cause a gap. The judge demands no row of a lost file:
// TestUnfinishedFileThatIsReplacedIsAGap and TestRowsThatADropFolderLosesInSilence pin what becomes of those.
func (h *dropHistory) disturb() {
	if !h.hasFile() || h.writer != nil || h.isUploading() {
		return
	}

	h.hasCause = true
	switch h.random.IntN(4) {
	case 0:
		h.note("the file is renamed away")
		must(h, os.Rename(h.name, h.name+".away"))
		h.isAway = true
	case 1:
		h.note("the permissions change")
		must(h, os.Chmod(h.name, 0o640))
	case 2:
		h.note("the file is deleted")
		must(h, os.Remove(h.name))
		h.last().isLost = true
	default:
		h.last().isLost = true
		h.deliver(h.oneIn(2))
	}
}

// loseOwner kills the owner, or fences it while it lives on.
func (h *dropHistory) loseOwner(isKilled bool) {
	if h.owner == nil {
		return
	}

	if h.note("the owner is lost, killed: %t", isKilled); isKilled {
		h.owner.close()
	} else {
		h.former = append(h.former, h.owner)
	}

	h.owner = nil
	h.loseNode()
}

// passGate may freeze a run right after a successful check, or kill it. The gate of a former owner stays open,
// which is worse than anything that really happens.
func (h *dropHistory) passGate(r *dropRun) error {
	defer func() {
		if h.owner != r {
			h.exposeUploads(true) // it takes the file, but can't load its rest
		}
	}()

	if h.frozen == 2 || !h.oneIn(3) {
		return nil
	}

	if h.owner == r {
		h.owner = nil
		h.loseNode()
	}

	if h.oneIn(3) {
		h.note("a run is killed at its gate")
		r.gate = func() error { return connectors.ErrGateClosed }
		return r.gate()
	}

	h.note("a run freezes after its gate")
	h.frozen++
	for range h.random.IntN(60) {
		h.step()
	}

	h.frozen--
	return nil
}

func (h *dropHistory) stepFormer() {
	i := h.random.IntN(len(h.former))
	r := h.former[i]
	h.former = slices.Delete(h.former, i, i+1)

	h.note("a former owner continues")
	_, _ = r.read(h.Context()), r.settle() // it can't commit, and nobody hears of its errors
	if h.oneIn(4) {
		r.close()
	} else {
		h.former = append(h.former, r)
	}
}

func (h *dropHistory) stepOwner() {
	r := h.owner
	if r == nil {
		h.wake()
		return
	}

	switch h.random.IntN(4) {
	case 0:
		r.commit(h.random.IntN(len(r.pending) + 1))
		h.note("committed %s", r.durable.Token)
	case 1:
		h.note("settle")
		h.note("settled: %v", r.settle())
	default:
		h.readOrSleep(r)
	}

	if h.owner != r {
		h.former = append(h.former, r)
	}
}

// wake starts a run, unless the partition sleeps. One that is gone has retired, and only a listing brings it back.
func (h *dropHistory) wake() {
	if h.sleepStamp == idle.Gone && !h.isListed() || h.sleepStamp != idle.Gone && h.sleepStamp == h.stamp() {
		return
	}

	h.note("claim")
	r := h.claim()
	h.owner, h.sleepStamp, r.gate = r, "", func() error { return h.passGate(r) }
}

func (h *dropHistory) readOrSleep(r *dropRun) {
	stamp := h.stamp()
	err := r.read(h.Context())
	if h.note("read: %v, pending: %d", err, len(r.pending)); h.owner != r {
		return
	}

	switch h.endsInGap = errors.Is(err, connectors.ErrGap); {
	// TestAnEmptyMountIsAGapInAnUnfinishedFileUntilItReturns pins the gap of a missing mount.
	case h.endsInGap && !h.hasCause && h.isMounted && !noBirthTime.Match(h.record.Position.Token):
		h.Fatalf("a gap without a cause: %v", err)
	case h.endsInGap:
		h.gaps++
		r.commit(len(r.pending))
		h.owner = nil
		r.close()
		h.loseNode()
	case errors.Is(err, connectors.ErrEndOfInput):
		if len(r.pending) == 0 && !r.reader.(idle.Reader).IdleState().IsBusy && h.oneIn(2) {
			h.note("sleep")
			h.owner, h.sleepStamp = nil, stamp
			r.close()
			h.replaceCarryover()
		}
	default:
		must(h, err)
	}
}

// calmDown lets an owner work in peace. It wakes nothing that would sleep on.
func (h *dropHistory) calmDown() {
	if !h.isMounted {
		h.toggleMount()
	}

	if h.writer != nil || h.isAway {
		h.stepPartner()
	}

	for len(h.uploads) > 0 {
		h.continueUpload(h.uploads[0])
	}

	// If others have deleted the file of the position, only the next one shows that the mount isn't just empty.
	// TestRestOfAnUploadWaitsForTheNextFileIfOthersDeleteOne pins that.
	if h.hidesWriters && h.isHarsh && !h.hasFile() {
		h.deliverRow()
	}

	h.frozen = 2
	for range 200 {
		if h.owner == nil {
			h.wake()
		} else {
			h.now = h.now.Add(time.Minute)
			h.owner.commit(len(h.owner.pending))
			must(h, h.owner.settle())
			h.readOrSleep(h.owner)
		}
	}
}

// judge compares what was loaded with what was sent. It knows nothing of positions.
func (h *dropHistory) judge() {
	loaded, sent, owed := map[string]int{}, map[string]int{}, map[string]int{}
	for i, row := range h.loaded {
		if loaded[row.value]++; i > 0 && row.ordinal <= h.loaded[i-1].ordinal {
			h.Errorf("the numbers don't rise: %v", h.loaded)
		}
	}

	left, moved := map[string]int{}, map[string]int{}
	for _, content := range filesBelow(h.T, h.dir) {
		left[content]++
	}

	if h.cfg.MoveTo != "" {
		for _, content := range filesBelow(h.T, h.cfg.MoveTo) {
			moved[content]++
		}
	}

	// TestFileWithoutRecordsIsDeletedOnlyIfItIsKnownToBeComplete pins which files stay.
	keepsEmpty := h.cfg.MoveTo == "" && !h.cfg.CompleteFiles && h.cfg.UnchangedFor == 0
	isEmptyLeft := len(left) == 1 && len(h.last().values) == 0 && left[h.last().content] == 1
	if len(left) > 0 && !h.endsInGap && (!keepsEmpty || !isEmptyLeft) {
		h.Errorf("files were forgotten: %v", left)
	}

	for _, file := range slices.Backward(h.deliveries) {
		isTaken := !file.isLost && left[file.content] == 0
		if !isTaken && !file.isLost {
			left[file.content]--
		}

		if moved[file.content]--; isTaken && h.cfg.MoveTo != "" && moved[file.content] < 0 {
			h.Errorf("%q was not moved", file.values)
		} else if !isTaken {
			moved[file.content]++
		}

		for i, value := range file.values {
			if sent[value]++; isTaken && (!file.isExposed || i < len(file.values)-file.late) {
				owed[value]++
			}
		}

		if first := file.values[:file.first]; len(first) > 0 && loaded[first[0]] > loaded[first[len(first)-1]] && h.gaps == 0 {
			h.Errorf("%q was loaded in part, without a gap", first)
		}
	}

	for _, value := range slices.AppendSeq(slices.Collect(maps.Keys(sent)), maps.Keys(loaded)) {
		if loaded[value] > sent[value] || loaded[value] < owed[value] {
			h.Errorf("%q was sent %d times, taken away %d times, and loaded %d times", value, sent[value], owed[value], loaded[value])
		}
	}
}
