package filesource

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestLogHistories lets loggers and a node act in a random order. MQB_LOG_HISTORIES sets how many histories
// run, and MQB_LOG_SEED the first of them.
func TestLogHistories(t *testing.T) {
	t.Parallel()
	first, _ := strconv.Atoi(os.Getenv("MQB_LOG_SEED"))
	count, err := strconv.Atoi(os.Getenv("MQB_LOG_HISTORIES"))
	deadline := time.Now().Add(time.Hour)
	seeds := []int{2372, 3111, 3429, 4215, 4577, 4872, 101266,
		51457, 60015, 60571, 61283, 62205, 62366, 63864, 63972, 201410, 400196, 400438, 400979, 276196136, 276196160, 171015254, 171015701, 700900331, 701002209, 701003727, 701006338, 695138114, 249714200} // rare races at the start of a route
	if err != nil {
		seeds, count, deadline = nil, 2*len(schemes), time.Now().Add(5*time.Second)
	}

	for i := range count {
		seeds = append(seeds, first+i)
	}

	var withCause, withGap, lines int
	for _, seed := range seeds {
		if time.Now().After(deadline) {
			break
		}

		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			h := newHistory(t, seed)
			h.play()
			h.judge()
			lines += len(h.arrived)
			withCause += min(len(h.causes), 1)
			withGap += min(len(h.reported), 1)
		})
	}

	t.Logf("%d lines arrived; %d histories had a cause for a gap, and %d reported one", lines, withCause, withGap)
}

// history is a folder with loggers, and a node that follows it.
type history struct {
	*simulatedNode
	pattern     string
	loggers     []*logger
	isUnmounted bool
	mayRepeat   bool // files have equal lines
	isGentle    bool // nothing is deleted before it was read, so gaps are rare

	arrived   map[string]int
	lastLines map[string]string  // of each partition
	reported  map[*logger]error  // the last gap that the mount doesn't explain
	causes    map[*logger]string // why a gap would be right
}

func newHistory(t *testing.T, seed int) *history {
	h := &history{arrived: map[string]int{}, lastLines: map[string]string{}, reported: map[*logger]error{}, causes: map[*logger]string{}}
	h.simulatedNode = newSimulatedNode(t, seed, h)
	h.isGentle = h.random.IntN(3) > 0
	logs, main := filepath.Join(h.dir, "logs"), schemes[seed%len(schemes)]
	must(t, os.Mkdir(logs, 0o755))
	h.pattern = filepath.Join(logs, []string{"*.log", "*", "app.log"}[h.random.IntN(3)])
	if main.name == "kubelet" && h.random.IntN(2) == 0 {
		must(t, os.Mkdir(filepath.Join(logs, "containers"), 0o755))
		must(t, os.Symlink("../app.log", filepath.Join(logs, "containers", "pod_app-1f.log")))
		h.pattern = filepath.Join(logs, "containers", "*.log")
	}

	main.leavesHoles = main.copies && seed/len(schemes)%3 == 1
	h.note("%+v, %s", main, strings.TrimPrefix(h.pattern, h.dir))
	h.addLogger("app.log", main)
	switch choice := h.random.IntN(6); {
	case choice == 0 && main.indexMark != "-":
		h.addLogger("app-1.log", scheme{name: "a sibling", indexMark: "."})
	case choice == 1:
		h.addLogger("app-8080.log", main)
	case choice == 2:
		h.addLogger("orders.log", scheme{})
		h.addLogger("orders-2027-01-01.log", scheme{})
	}

	h.follow(newSource(t, h.pattern))
	return h
}

func (h *history) addLogger(name string, s scheme) {
	l := &logger{history: h, scheme: s, live: filepath.Join(h.dir, "logs", name), keeps: 2 + h.random.IntN(5)}
	l.beginFile()
	if l.open(); h.isGentle {
		l.write(1, false)
	}

	h.loggers = append(h.loggers, l)
	h.Cleanup(l.closeFile)
}

func (h *history) runLoggers(steps int) {
	for i := 0; i < steps && !h.isUnmounted; i++ {
		h.loggers[h.random.IntN(len(h.loggers))].act()
	}
}

func (h *history) play() {
	h.runLoggers(h.random.IntN(2) * h.random.IntN(40))
	if h.isGentle || h.random.IntN(2) == 0 {
		h.settle()
	}

	for range 120 {
		switch choice := h.random.IntN(100); {
		case choice < 35:
			h.runLoggers(1)
		case choice < 45:
			h.list()
		case choice < 47:
			h.runLoggers(h.random.IntN(30))
		case choice < 49:
			h.killAll()
		case choice < 50 || h.isUnmounted && choice < 65:
			h.toggleMount()
		case choice < 52 && !h.isUnmounted:
			h.settle()
		default:
			h.stepSome()
		}
	}

	if h.isUnmounted {
		h.toggleMount()
	}

	for _, l := range h.loggers {
		l.finish()
	}

	h.note("the loggers have stopped")
	h.settle()
	h.source.patience = 0
	h.settle()
}

func (h *history) toggleMount() {
	logs, hidden := filepath.Join(h.dir, "logs"), filepath.Join(h.dir, "hidden")
	if h.isUnmounted = !h.isUnmounted; h.isUnmounted {
		must(h, errors.Join(os.Rename(logs, hidden), os.Mkdir(logs, 0o755)))
	} else {
		must(h, errors.Join(os.Remove(logs), os.Rename(hidden, logs)))
	}

	h.note("the mount is empty: %v", h.isUnmounted)
}

func (h *history) act(steps int) { h.runLoggers(steps) }

// noteGap accepts any gap while the mount is empty. TestAnEmptyMountIsAGapUntilItsFilesReturn pins one.
func (h *history) noteGap(p *simulatedPartition) {
	if h.isUnmounted {
		return
	}

	// Late lines can lead the position into a file from before the claim, also after its deletion.
	l := h.loggerOf(p.ID)
	h.reported[l] = p.err
	isLeft := func(file *writtenFile) bool { return file.path == "" && slices.Contains(file.lines, h.lastLines[p.ID]) }
	if slices.ContainsFunc(l.files[:max(len(l.files)-2, 0)], isLeft) {
		h.causes[l] = "the file of the position was deleted, and later ones were rotated"
	}
}

func (h *history) noteCommit(p *simulatedPartition) {
	for _, line := range p.pending {
		line = strings.TrimLeft(line, "\x00") // a new route can't know that they are a hole; see TestANewRouteTakesTheHoleOfATruncatedLogForText
		h.lastLines[p.ID] = line
		if h.arrived[line]++; h.arrived[line] > 1 && !h.mayRepeat {
			h.Fatalf("%s commits %.24q again", p.ID, line)
		}
	}
}
