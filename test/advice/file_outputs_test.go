//go:build servers

package advice

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func TestFileOfAnotherRoute(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.sendFile("first.jsonl", fileLines(0, 9))
	l.sendFile("second.jsonl", fileLines(7, 19))
	l.must("mqbctl copy first.jsonl out.jsonl")
	advised := take(t, remedy.FileOfAnotherRoute, l.fails("mqbctl copy second.jsonl out.jsonl"))

	l.must("mqbctl copy second.jsonl out.jsonl --append")
	advised.between(t, "copy --append", ";").check(t, compare(numbers(0, 19), l.fileIDs("out.jsonl")), tally{twice: 3})

	l.must("mqbctl copy second.jsonl out.jsonl --overwrite")
	counted := compare(numbers(0, 19), l.fileIDs("out.jsonl"))
	advised.between(t, "copy --overwrite", "").check(t, tally{twice: counted.twice, deleted: counted.lost}, tally{deleted: 7})
}

func TestPartsOfAnotherRoute(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.sendFile("in.jsonl", fileLines(0, 9))
	l.must("mqbctl copy in.jsonl out/")

	// Only the first eight records are the same.
	l.sendFile("in.jsonl", fileLines(0, 7)+fileLines(10, 19))
	advised := take(t, remedy.PartsOfAnotherRoute, l.fails("mqbctl copy in.jsonl out/"))
	l.must("mqbctl copy in.jsonl out/ --append")
	advised.check(t, compare(numbers(0, 19), l.fileIDs("out")), tally{lost: 2})
}

func TestOutputFileChanged(t *testing.T) {
	t.Parallel()
	for name, trial := range map[string]struct {
		inputKeys, from, to, first string
		missing                    []int // by the damage
		want                       tally
	}{
		"moved back": {"", "Move the original", ";", "mv original out/old/all.jsonl && mqbctl resume r", nil, tally{}},
		"position":   {"", "to continue at", ";", "true", []int{8, 9}, tally{}},
		"anew":       {"", "to write the file anew", "", "mv out/old/all.jsonl out/away", nil, tally{twice: 8}},
		"new path":   {fileDropFolder, "to continue at", "", "sed -i s,out/old,out/new, routes.yaml", []int{8, 9}, tally{}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newCluster(t)
			l.sendFile("in/"+fileName, fileLines(0, 9))
			l.apply(l.fileInput("*.jsonl", trial.inputKeys), l.fileOutput("one", "old"))
			l.awaitFileIDs("out", 9)
			l.StopAll()

			l.must("mv out/old/all.jsonl original && head -8 original >out/old/all.jsonl")
			l.sendFile("more", fileLines(10, 19))
			l.must(`cat more >>"in/` + fileName + `"`)
			fleettest.Start(t, l.Fleet, "n1")

			advised := take(t, remedy.OutputFileChanged, l.awaitAdvice("original file")).between(t, trial.from, trial.to)
			if l.must(trial.first); len(advised.commands) > 0 {
				l.follow(advised)
			}

			advised.check(t, compare(numbers(0, 19), append(l.awaitFileIDs("out", 19), trial.missing...)), trial.want)
		})
	}
}

func TestPartsAhead(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"parts are right", "move the parts"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newCluster(t)
			grow := func(first, last int) {
				l.sendFile("more", fileLines(first, last))
				l.must(`mkdir -p in && cat more >>"in/` + fileName + `"`)
			}

			grow(0, 9)
			l.apply(l.fileInput("*.jsonl", ""), l.fileOutput("parts", ""), "roll: {age: 100ms}")
			l.awaitFileCommit(10)
			l.StopAll()
			l.must("cp -a n1 backup")

			grow(10, 19)
			fleettest.Start(t, l.Fleet, "n1")
			l.awaitFileCommit(20)
			l.StopAll()

			grow(20, 29)
			l.must("rm -r n1 && mv backup n1")
			fleettest.Start(t, l.Fleet, "n1")

			advised := take(t, remedy.PartsAhead, l.awaitAdvice("from record 10 on"))
			if name == "parts are right" {
				advised = advised.between(t, name, ";")
				l.follow(advised)
			} else {
				advised = advised.between(t, name, "")
				l.must("mv out/part-*-00000000000000000010-* . && mqbctl resume r")
			}

			advised.check(t, compare(numbers(0, 29), l.awaitFileIDs("out", 29)), tally{})
		})
	}
}

// newUnfinishedFile returns a route whose node was killed while the spool of its Parquet file had the ids 0 to 5.
// Its input has the ids 0 to 9 from then on.
func newUnfinishedFile(t *testing.T) *lab {
	t.Helper()
	l := newLab(t)
	l.TTL = 4 * time.Second // the next start waits for the lease
	fleettest.Start(t, l.Fleet, "n1")

	stalled, release := context.WithCancel(t.Context())
	defer release()

	input := apiInput(t, func(_ http.ResponseWriter, first int) bool {
		if first == 6 {
			<-stalled.Done()
		}

		return false
	})
	l.apply(input, strings.Replace(l.fileOutput("parquet", "old"), "${partition}", "Joe's", 1), "exit_on_empty: true", "checkpoint_interval: 50ms")
	l.awaitFileCommit(6)
	l.Kill("n1")

	return l
}

func TestFileUnfinished(t *testing.T) {
	t.Parallel()
	l := newUnfinishedFile(t)
	l.sendFile("more.jsonl", fileLines(6, 19))
	const line = `mqbctl copy more.jsonl "out/old/Joe's.parquet" --append`

	advised := take(t, remedy.FileUnfinished, l.fails(line)).between(t, "otherwise", "")
	l.must(strings.Split(advised.text, "`")[1])
	l.must(line)

	counted := compare(numbers(0, 19), l.fileIDs("out"))
	advised.check(t, tally{twice: counted.twice, deleted: counted.lost}, tally{deleted: 6})
}

func TestPreviousFileUnfinished(t *testing.T) {
	t.Parallel()
	l := newUnfinishedFile(t)
	l.must("mv out/old out/hidden && touch out/old") // so that no run finishes the file
	fleettest.Start(t, l.Fleet, "n1")
	l.must("sed -i 's,out/old,out/new,' routes.yaml && mqbctl apply routes.yaml --position keep")

	advised := take(t, remedy.PreviousFileUnfinished, l.awaitAdvice("once more")).between(t, "otherwise", "")
	l.follow(advised)
	advised.check(t, compare(numbers(0, 9), l.awaitFileIDs("out", 9)), tally{})
}
