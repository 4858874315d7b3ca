package demo

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// maxRemembered bounds the story, and the outages of each node.
const maxRemembered = 50

// board collects what the demo observes, and tells it as a story. Safe for concurrent use.
type board struct {
	clock func() time.Time

	mu   sync.Mutex
	view view
	// lines gets the story and the changes of the picture, if there is no terminal for it.
	lines io.Writer
	// lives end when their node stops running.
	lives [len(nodeNames)]life
	// orphans are the runs that a node had when it stopped, until others have taken them over.
	orphans [len(nodeNames)][]api.Run
}

type life struct {
	ctx context.Context
	end context.CancelFunc
}

func newLife() life {
	ctx, end := context.WithCancel(context.Background())
	return life{ctx, end}
}

func newBoard(clock func() time.Time) *board {
	b := &board{clock: clock, view: view{started: clock()}, lines: io.Discard}
	for i, name := range nodeNames {
		b.view.nodes[i], b.lives[i] = nodeView{name: name, state: nodeStarting}, newLife()
		b.lives[i].end()
	}

	return b
}

// lock locks the board, and returns the function that unlocks it.
func (b *board) lock() (unlock func()) {
	b.mu.Lock()
	b.view.now = b.clock()
	return b.mu.Unlock
}

func (b *board) snapshot() view {
	defer b.lock()()
	return b.view
}

// lifeOf returns a context that lasts while the node runs.
func (b *board) lifeOf(node string) context.Context {
	defer b.lock()()
	return b.lives[nodeIndex(node)].ctx
}

func (b *board) tell(tone tone, text string) {
	defer b.lock()()
	b.addEntry(tone, "%s", text)
}

func (b *board) addEntry(tone tone, format string, args ...any) {
	entry := storyEntry{at: b.view.now, tone: tone, text: fmt.Sprintf(format, args...)}
	b.view.story = appendBounded(b.view.story, entry)
	b.printLine("%s", entry.text)
}

func (b *board) printLine(format string, args ...any) {
	fmt.Fprintf(b.lines, "%6s  %s\n", formatElapsed(b.view.now.Sub(b.view.started)), fmt.Sprintf(format, args...))
}

// appendBounded returns a new list with the last items.
func appendBounded[T any](list []T, item T) []T {
	return append(slices.Clone(list[max(0, len(list)-maxRemembered+1):]), item)
}

func (b *board) startRoute() {
	defer b.lock()()
	b.view.routeStarted = b.view.now
	b.addEntry(tonePlain, "They share %d growing CSV files, and write each row as JSON.", partitions)
}

func (b *board) nodeStarted(name string, pid int) {
	defer b.lock()()
	if b.view.node(name).state != nodeStarting {
		b.addEntry(tonePlain, "%s starts again, and gets its share back once it is stable.", name)
	}

	b.view.nodes[nodeIndex(name)].pid = pid
	b.setState(name, nodeRunning, nil)
	if b.view.invitation != nil {
		b.printLine("%s has the pid %d", name, pid)
	}
}

func (b *board) nodeEnded(name string, isKilled bool) {
	defer b.lock()()
	if !isKilled {
		b.addEntry(toneFault, "%s has stopped.", name)
		b.setState(name, nodeStopped, nil)
		return
	}

	b.addEntry(toneFault, "%s is killed (SIGKILL) while it owns %s.", name, wording.Count(len(b.view.ownedBy(name)), "partition"))
	b.setState(name, nodeKilled, nil)
}

func (b *board) nodeFroze(name string, commit *trappedCommit) {
	defer b.lock()()
	if commit == nil {
		b.addEntry(toneFault, "%s is frozen (SIGSTOP) while it owns %s.", name, wording.Count(len(b.view.ownedBy(name)), "partition"))
	} else {
		b.addEntry(toneFault, "%s is frozen (SIGSTOP) at the worst moment: it has just checked its lease, and is about to commit %s with epoch %d.",
			name, commit.partition(), commit.Epoch)
	}

	b.setState(name, nodeFrozen, commit)
}

func (b *board) nodeWoke(name string) {
	defer b.lock()()
	if b.view.node(name).commit == nil {
		b.addEntry(tonePlain, "%s wakes up (SIGCONT), and checks its lease before it writes.", name)
	} else {
		b.addEntry(toneFault, "%s wakes up (SIGCONT) and sends that commit, as if no time had passed.", name)
	}

	b.setState(name, nodeRunning, nil)
}

func (b *board) setState(name string, state nodeState, commit *trappedCommit) {
	i := nodeIndex(name)
	node := &b.view.nodes[i]
	wasRunning := node.state == nodeRunning
	node.state, node.commit = state, commit

	switch {
	case wasRunning && state != nodeRunning:
		b.lives[i].end()
		node.outages, b.orphans[i] = appendBounded(node.outages, outage{from: b.view.now}), b.view.ownedBy(name)
	case !wasRunning && state == nodeRunning:
		b.lives[i], b.orphans[i] = newLife(), nil
		if node.outages = slices.Clone(node.outages); len(node.outages) > 0 {
			node.outages[len(node.outages)-1].until = b.view.now
		}
	}
}

// setRuns takes the history of the route, and tells what is new in it.
func (b *board) setRuns(runs []api.Run) {
	defer b.lock()()
	runs = slices.DeleteFunc(runs, func(run api.Run) bool { return nodeIndex(run.Node) < 0 }) // users can join their own nodes
	before := b.view.runs
	b.view.runs = runs

	for _, run := range slices.SortedStableFunc(slices.Values(runs), func(a, b api.Run) int { return a.From.Compare(b.From) }) {
		i := slices.IndexFunc(before, func(old api.Run) bool { return old.Partition == run.Partition && old.Epoch == run.Epoch })
		if i < 0 {
			b.printLine("  %s: owner %s, epoch %d", run.Partition, run.Node, run.Epoch)
		}

		if run.Refusal != nil && (i < 0 || before[i].Refusal == nil) {
			b.addEntry(toneRefusal, "Write refused by the fence: %s has epoch %d, %s has epoch %d.", run.Node, run.Epoch, run.Partition, run.Refusal.Epoch)
		}
	}

	for i := range b.orphans {
		b.tellTakeOver(i)
	}
}

// tellTakeOver says who has the partitions of a stopped node, once all of them have a new owner.
func (b *board) tellTakeOver(node int) {
	var heirs []string
	for _, orphan := range b.orphans[node] {
		run := b.view.lastRun(orphan.Partition)
		if run.Epoch <= orphan.Epoch {
			return
		}

		heirs = append(heirs, run.Node)
	}

	if len(heirs) == 0 {
		return
	}

	slices.Sort(heirs)
	verb := "takes"
	if heirs = slices.Compact(heirs); len(heirs) > 1 {
		verb = "take"
	}

	b.orphans[node] = nil
	outages := b.view.nodes[node].outages
	seconds := math.Ceil(b.view.now.Sub(outages[len(outages)-1].from).Seconds()*10) / 10
	b.addEntry(tonePlain, "%s %s over within %.1f s, with higher epochs.", strings.Join(heirs, " and "), verb, seconds)
}

func (b *board) setProgress(written [partitions]int64) {
	defer b.lock()()
	if b.view.result != nil {
		return
	}

	const step = totalRecords / 4
	before := b.view.totalWritten()
	b.view.written = written
	if total := b.view.totalWritten(); total/step > before/step && total < totalRecords {
		b.printLine("  %s of %s records are written", formatNumber(total), formatNumber(totalRecords))
	}
}

func (b *board) finishCount(written [partitions]int64, result count.Result) {
	defer b.lock()()
	b.view.written, b.view.result = written, &result
	b.printLine("Code that shares nothing with mqb has counted the ids in the output:")
	fmt.Fprintln(b.lines, formatResult(result))
}

// continueCount updates the result while the cluster keeps running.
func (b *board) continueCount(written [partitions]int64, result count.Result) {
	defer b.lock()()
	if old := b.view.result; old.Lost != result.Lost || old.Doubled != result.Doubled {
		b.printLine("%s", formatResult(result))
	}

	b.view.written, b.view.result = written, &result
}

func (b *board) invite(invitation invitation) {
	defer b.lock()()
	b.view.invitation = &invitation
	b.view.story = appendBounded(b.view.story, storyEntry{at: b.view.now, text: formatResult(*b.view.result) + ". More keep coming."})

	fmt.Fprintln(b.lines)
	for _, line := range (painter{}).invitation(&b.view) {
		fmt.Fprintln(b.lines, line)
	}

	for _, node := range b.view.nodes {
		b.printLine("%s has the pid %d", node.name, node.pid)
	}
}
