package aggregate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

// journal keeps the results of an aggregate for one partition until their records are durable in the
// output. The states are saved before that, and have moved on when a record is read again.
//
// A journal is a head and numbered pages in the store. A page is written only once, so two runs of the
// partition notice each other: the newer one takes the other's pages, and the older one ends.
// Before begin, a journal keeps nothing.
type journal struct {
	store           state.Store
	name, partition string
	epoch           uint64
	hasBegun        bool

	// Only Process uses these.
	next       uint64                        // number of the next page
	earlier    map[resultName][]storedResult // in the pages of other runs and of failed tries, oldest first
	earlierEnd string                        // earlier is obsolete after this position
	added      []journalResult               // by the current batch
	written    []pageEnd                     // the pages that hold added

	// Only settle uses these.
	head        journalHead
	headVersion int64
	first       uint64 // what head.First should be
	removed     uint64 // the pages before it are removed

	mu    sync.Mutex
	pages []pageEnd // from head.First on
}

// journalHead says which pages exist.
type journalHead struct {
	Epoch uint64 `json:"epoch"`
	// Durable is the sort key of the position up to which records are durable.
	Durable string `json:"durable"`
	// First is the first page that is needed. Those from Obsolete up to it may not be removed yet.
	First    uint64 `json:"first"`
	Obsolete uint64 `json:"obsolete"`
	// Source is the identity of the data that the last run has read. Earlier releases didn't note it.
	Source string `json:"source,omitempty"`
	// IsEnded means that other data has replaced it, which has the next journal.
	IsEnded bool `json:"ended,omitempty"`
}

type journalPage struct {
	Epoch   uint64          `json:"epoch"`
	Results []journalResult `json:"results"`
}

// resultName names the result of one entry for one message.
type resultName struct {
	// End is the sort key of the position after the record.
	End  string `json:"end"`
	Part string `json:"part,omitempty"`
	Into string `json:"into"`
}

type journalResult struct {
	resultName
	// Result is a string, since encoding/json would respell raw JSON.
	Result string `json:"result,omitempty"`
	Late   bool   `json:"late,omitempty"`
	Error  string `json:"error,omitempty"`
}

type storedResult struct {
	page uint64
	journalResult
}

// pageEnd says that a page is obsolete once the position end is durable.
type pageEnd struct {
	number uint64
	end    string
}

const (
	// maxPageBytes keeps a page far below the limits of the stores, unless a single result is larger.
	maxPageBytes = 1 << 20
	// pagesPerLoad is how many pages one call asks for.
	pagesPerLoad = 32
)

var errNewerRun = fmt.Errorf("%w: a newer run of the partition has started", connectors.ErrSuspect)

func (j *journal) headKey(partition string) string {
	return state.Key("mqb.results", j.name+":"+partition)
}

func (j *journal) pageKeys(from, to uint64) (keys []string) {
	for number := from; number < to; number++ {
		keys = append(keys, state.Key("mqb.results."+strconv.FormatUint(number, 10), j.name+":"+j.partition))
	}

	return keys
}

// runStart says what a run reads, and from where.
type runStart struct {
	source   string // as in checkpoint.Record
	position string // a sort key
	wasReset bool
}

// replaces reports whether the run reads other data than the journal is about, such as a topic that was created
// again. The identity alone doesn't prove that, since a file's identity grows with it. But a crash never goes back
// before a durable position.
func (r runStart) replaces(head journalHead) bool {
	hasGoneBack := r.wasReset && r.position < head.Durable
	return hasGoneBack && head.Source != "" && sourceNote.ReplaceAllString(r.source, "") != sourceNote.ReplaceAllString(head.Source, "")
}

// sourceNote matches what a claim adds to the identity of a log. It changes while the log grows.
var sourceNote = regexp.MustCompile(`~[\w-]+:`)

// begin reads the journal of earlier runs. Positions in replaced data mean nothing for the new data, so
// the partition then continues under another name, here and in the states.
func (j *journal) begin(ctx context.Context, start runStart) error {
	identity := j.partition
	for number := 2; ; number++ {
		if err := j.takeHead(ctx, start); err != nil {
			return err
		}

		if !j.head.IsEnded {
			break
		}

		j.partition = strconv.Itoa(number) + "#" + identity
	}

	j.hasBegun, j.next, j.removed = true, j.head.First, j.head.Obsolete
	return j.catchUp(ctx)
}

// takeHead loads the head, and saves it for this run.
func (j *journal) takeHead(ctx context.Context, start runStart) (err error) {
	for {
		if j.head, j.headVersion, err = j.loadHead(ctx); err != nil || j.head.IsEnded {
			return err
		}

		head := j.head
		head.Source, head.IsEnded = start.source, start.replaces(head)
		if err := j.saveHead(ctx, head); !errors.Is(err, state.ErrConflict) {
			return err
		}
	}
}

// loadHead returns errNewerRun if the head belongs to one.
func (j *journal) loadHead(ctx context.Context) (head journalHead, version int64, err error) {
	key := j.headKey(j.partition)
	loaded, err := j.store.Load(ctx, []string{key})
	if err == nil {
		err = decodeStored(key, loaded[key], &head)
	}

	if err == nil && head.Epoch > j.epoch {
		err = errNewerRun
	}

	return head, loaded[key].Version, err
}

func decodeStored(key string, value state.Value, into any) error {
	if value.Data == nil {
		return nil
	}

	if err := json.Unmarshal(value.Data, into); err != nil {
		return fmt.Errorf("the value of %s is damaged: %w", key, err)
	}

	return nil
}

func (j *journal) saveHead(ctx context.Context, head journalHead) error {
	head.Epoch = j.epoch
	data, err := json.Marshal(head)
	if err == nil {
		err = j.store.Save(ctx, map[string]state.Value{j.headKey(j.partition): {Data: data, Version: j.headVersion}}, 0)
	}

	if err == nil {
		j.head = head
		j.headVersion++
	}

	return err
}

// loadDurable returns how far partitions are durable. It leaves out those without a journal.
func (j *journal) loadDurable(ctx context.Context, partitions []string) (map[string]string, error) {
	keys := lists.Map(partitions, j.headKey)
	loaded, err := j.store.Load(ctx, keys)
	if err != nil {
		return nil, err
	}

	durable := map[string]string{}
	for i, key := range keys {
		var head journalHead
		if err := decodeStored(key, loaded[key], &head); err != nil {
			return nil, err
		}

		if loaded[key].Data != nil {
			durable[partitions[i]] = head.Durable
		}
	}

	return durable, nil
}

// catchUp reads the pages that this run doesn't know yet.
func (j *journal) catchUp(ctx context.Context) error {
	for j.hasBegun {
		keys := j.pageKeys(j.next, j.next+pagesPerLoad)
		loaded, err := j.store.Load(ctx, keys)
		if err != nil {
			return err
		}

		for _, key := range keys {
			if loaded[key].Version == 0 {
				return nil
			}

			if err := j.takePage(ctx, key, loaded[key]); err != nil {
				return err
			}
		}
	}

	return nil
}

func (j *journal) takePage(ctx context.Context, key string, value state.Value) error {
	var page journalPage
	if err := decodeStored(key, value, &page); err != nil {
		return err
	}

	if page.Epoch > j.epoch {
		return errNewerRun
	}

	if page.Results == nil { // it was removed, probably by a newer run
		if _, _, err := j.loadHead(ctx); err != nil {
			return err
		}
	}

	if j.earlier == nil {
		j.earlier = map[resultName][]storedResult{}
	}

	end := ""
	for _, result := range page.Results {
		j.earlier[result.resultName] = append(j.earlier[result.resultName], storedResult{j.next, result})
		end = max(end, result.End)
	}

	j.earlierEnd = max(j.earlierEnd, end)
	j.notePages(pageEnd{j.next, end})
	return nil
}

func (j *journal) notePages(pages ...pageEnd) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.pages = append(j.pages, pages...)
	j.next += uint64(len(pages))
}

func (j *journal) nameResult(b *message.Batch, i int, end string, entry *Entry) resultName {
	part, _ := b.Meta(i, route.PartKey)
	return resultName{End: end, Part: string(part), Into: entry.Into}
}

// find returns the last result within the first length pages.
func (j *journal) find(name resultName, length uint64) (f folded, ok bool) {
	for _, stored := range slices.Backward(j.earlier[name]) {
		if stored.page >= length {
			continue
		}

		if f.late = stored.Late; stored.Result != "" {
			f.result = []byte(stored.Result)
		}

		if stored.Error != "" {
			f.err = errors.New(stored.Error)
		}

		return f, true
	}

	return f, false
}

func (j *journal) startBatch() { j.added, j.written = j.added[:0], j.written[:0] }

// add adds a result of the current batch, unless the journal ends with it already.
func (j *journal) add(name resultName, f folded) {
	if !j.hasBegun {
		return
	}

	result := journalResult{resultName: name, Result: string(f.result), Late: f.late}
	if f.err != nil {
		result.Error = f.err.Error()
	}

	if earlier := j.earlier[name]; len(earlier) == 0 || earlier[len(earlier)-1].journalResult != result {
		j.added = append(j.added, result)
	}
}

// newPages puts the results of the current batch into pages, and returns the length of the journal with
// them. With isAtomic, the caller saves them together with the states. Otherwise they are saved now, in order.
func (j *journal) newPages(ctx context.Context, isAtomic bool) (unsaved map[string]state.Value, length uint64, err error) {
	unsaved, length = map[string]state.Value{}, j.next
	for rest := j.added; len(rest) > 0; length++ {
		count := 0
		for size := 0; count < len(rest) && size < maxPageBytes; count++ {
			size += len(rest[count].Result) + len(rest[count].Error) + 64
		}

		data, err := json.Marshal(journalPage{Epoch: j.epoch, Results: rest[:count]})
		if err != nil {
			return nil, 0, err
		}

		unsaved[j.pageKeys(length, length+1)[0]] = state.Value{Data: data}
		j.written, rest = append(j.written, pageEnd{length, rest[count-1].End}), rest[count:]
		if !isAtomic {
			if err := j.store.Save(ctx, unsaved, 0); err != nil {
				return nil, 0, err
			}

			clear(unsaved)
		}
	}

	return unsaved, length, nil
}

// endBatch notes that the pages and states of the batch before end are saved.
func (j *journal) endBatch(end string) {
	j.notePages(j.written...)
	if end >= j.earlierEnd {
		j.earlier = nil
	}
}

// settle removes the pages whose records are all before a durable position.
func (j *journal) settle(ctx context.Context, position string) error {
	head := j.head
	j.mu.Lock()
	for len(j.pages) > 0 && j.pages[0].end <= position {
		j.first, j.pages = j.pages[0].number+1, j.pages[1:]
	}

	j.mu.Unlock()

	head.Durable, head.First = max(head.Durable, position), max(head.First, j.first)
	if head != j.head {
		head.Obsolete = j.removed
		err := j.saveHead(ctx, head)
		if errors.Is(err, state.ErrConflict) { // the reply to an earlier write may have been lost
			if _, j.headVersion, err = j.loadHead(ctx); err != nil {
				j.headVersion = 0 // the next write must fail too
				return err
			}

			err = j.saveHead(ctx, head)
		}

		if err != nil {
			return err
		}
	}

	return j.removePages(ctx)
}

// removePages empties the obsolete pages, and lets them expire.
func (j *journal) removePages(ctx context.Context) error {
	for j.removed < j.head.First {
		end := min(j.head.First, j.removed+16*pagesPerLoad)
		emptied := map[string]state.Value{}
		for _, key := range j.pageKeys(j.removed, end) {
			emptied[key] = state.Value{Data: []byte("{}"), Version: 1} // a page is written once
		}

		// After a conflict, an earlier call has emptied some of them.
		err := j.store.Save(ctx, emptied, time.Second)
		if errors.Is(err, state.ErrConflict) {
			err = j.removeRest(ctx, emptied)
		}

		if err != nil {
			return err
		}

		j.removed = end
	}

	return nil
}

func (j *journal) removeRest(ctx context.Context, emptied map[string]state.Value) error {
	loaded, err := j.store.Load(ctx, slices.Collect(maps.Keys(emptied)))
	if err != nil {
		return err
	}

	maps.DeleteFunc(emptied, func(key string, _ state.Value) bool { return loaded[key].Version != 1 })
	return j.store.Save(ctx, emptied, time.Second)
}
