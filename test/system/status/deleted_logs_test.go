//go:build servers

package status

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
)

// lastWords gives a file a line, and deletes it at once.
func (f *folder) lastWords(number int) {
	f.addLines(number, number+1)
	f.must(os.Remove(f.path(number)))
}

func (f *folder) aSleeper() int { return f.numberOf(f.sleepers("a")[0]) }

func (w *world) gaps(node string) []api.Lease {
	return slices.DeleteFunc(w.leases(node), func(l api.Lease) bool { return !strings.Contains(l.Reason, "gap") })
}

// wantOpen checks how many descriptors the process has of the folder's files, and how many of these are deleted.
func (f *folder) wantOpen(atMost, deleted int) {
	f.t.Helper()
	links, err := filepath.Glob("/proc/self/fd/*")
	f.must(err)

	var targets []string
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, f.dir+"/") { // other tests close files meanwhile
			targets = append(targets, target)
		}
	}

	if got := strings.Count(fmt.Sprint(targets), "(deleted)"); len(targets) > atMost || got != deleted {
		f.t.Fatalf("%d descriptors, and %d of deleted files; want at most %d, and %d", len(targets), got, atMost, deleted)
	}
}

func TestLastLinesOfASleepingLogArrive(t *testing.T) {
	for name, end := range map[string]func(f *folder, log int){
		"deleted": (*folder).lastWords,
		"replaced": func(f *folder, log int) {
			f.lastWords(log)
			f.addLines(log, log+1)
		},
		"moved to another folder": func(f *folder, log int) {
			f.addLines(log, log+1)
			f.must(os.Rename(f.path(log), filepath.Join(f.t.TempDir(), "old")))
		},
		"deleted with its folder": func(f *folder, log int) {
			f.addLines(log, log+1)
			f.must(os.RemoveAll(f.dir))
		},
		"deleted during a change of the route": func(f *folder, log int) {
			f.lastWords(log)
			f.applyFiles("", ", batch_size: 7")
		},
		"deleted after a restart": func(f *folder, log int) {
			f.kill("a")
			f.pass(f.ttl + time.Second)
			f.start("a")
			f.pass(15 * time.Second)
			f.lastWords(log)
		},
		"deleted three times while the output is down": func(f *folder, log int) {
			f.fault.Store(&fault{"write", databaseAway.class, databaseAway.text})
			for range 3 {
				f.addLines(log, log+1)
				f.pass(20 * time.Second)
				f.lastWords(log)
			}

			f.pass(time.Minute)
			f.fault.Store(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFolder(t, func(f *folder) {
				f.startIdle("")
				end(f, f.aSleeper())
				f.pass(90 * time.Second)

				f.wantLines(1)
				f.wantOpen(2*awake+21, 0)
				if gaps := f.gaps("a"); len(gaps) > 0 {
					f.t.Errorf("gaps: %+v", gaps)
				}
			})
		})
	}
}

func TestNewLogThatIsReplacedBeforeItsFirstRunArrives(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, 1)
		f.fault.Store(databaseAway)
		f.start("a")
		f.applyFiles("", "")
		f.pass(12 * time.Second)

		f.lastWords(0)
		f.addLines(0, 1)
		f.fault.Store(nil)
		f.pass(time.Minute)
		f.wantLines(1)
	})
}

func TestEachRouteGetsTheLastLines(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		f.applyRoute("second", fmt.Sprintf(`input: {file: {path: "%s/*.txt", format: raw}}, output: {database: {}}`, f.dir))
		f.pass(12 * time.Second)
		for number := range awake + 20 {
			f.lastWords(number)
		}

		f.pass(15 * time.Second)
		f.wantLines(2)
		f.wantOpen(0, 0)
	})
}

func TestLongOutageFreesDeletedLogsAndIsAGap(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		log, finished := f.aSleeper(), f.numberOf(f.sleepers("a")[1])
		f.fault.Store(&fault{"open", databaseAway.class, databaseAway.text})
		f.lastWords(log)
		f.must(os.Remove(f.path(finished)))
		f.pass(6 * time.Second)
		f.wantOpen(2*awake+20, 1)

		f.pass(6 * time.Minute)
		f.wantOpen(2*awake+20, 0)
		f.fault.Store(nil)
		f.pass(2 * time.Minute)
		if gaps := f.gaps("a"); len(gaps) != 1 || f.numberOf(gaps[0]) != log {
			f.t.Errorf("want a gap of file %d: %+v", log, gaps)
		}
	})
}

func TestHalfALineInADeletedSleeperIsAGap(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		log := f.aSleeper()
		f.addLines(log, log+1)
		f.append(log, "half")
		f.must(os.Remove(f.path(log)))
		f.pass(2 * time.Minute)

		if gaps := f.gaps("a"); len(gaps) != 1 || f.lines["half"] > 0 {
			f.t.Errorf("gaps: %+v", gaps)
		}

		f.wantLines(1)
	})
}

func TestLastLinesOnSharedStorageArriveOrAreAGap(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, 2*awake+20)
		f.start("a", "b")
		f.applyFiles("", ", shared_storage: true")
		f.pass(time.Minute)

		lines := map[int]string{}
		for _, sleeper := range f.sleepers("a") {
			f.lastWords(f.numberOf(sleeper))
			lines[f.numberOf(sleeper)] = fmt.Sprint(f.written)
		}

		f.pass(7 * time.Minute)
		gaps := f.gaps("a")
		for number, line := range lines {
			if isGap := slices.ContainsFunc(gaps, func(l api.Lease) bool { return f.numberOf(l) == number }); isGap == (f.lines[line] == 1) {
				f.t.Errorf("the last line of file %d arrived %d times, and its gap is %v", number, f.lines[line], isGap)
			}
		}

		if len(gaps) == 0 || len(gaps) == len(lines) {
			f.t.Errorf("%d gaps in %d files, so not both nodes had a run", len(gaps), len(lines))
		}
	})
}

func TestRouteThatEndsClosesItsLogs(t *testing.T) {
	for name, end := range map[string]func(f *folder){
		"deleted": func(f *folder) { f.must(f.catalog.Delete(f.t.Context(), "r")) },
		"paused":  func(f *folder) { f.must(f.catalog.Pause(f.t.Context(), "r")) },
	} {
		t.Run(name, func(t *testing.T) {
			inFolder(t, func(f *folder) {
				f.startIdle("")
				end(f)
				f.pass(20 * time.Second)
				f.wantOpen(0, 0)
			})
		})
	}
}

func TestOverwrittenLogThatIsRenamedMakesWayForTheNextOne(t *testing.T) {
	for name, delay := range map[string]time.Duration{"while it is open": 0, "after it was closed": 6 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			inFolder(t, func(f *folder) {
				f.addLines(0, 1)
				f.start("a")
				f.applyFiles("", "")
				f.pass(12 * time.Second)
				f.must(os.WriteFile(f.path(0), []byte("another text, which is longer\n"), 0o644))
				f.pass(12 * time.Second)
				if len(f.gaps("a")) != 1 {
					f.t.Fatalf("want a gap: %+v", f.leases("a"))
				}

				f.must(os.Rename(f.path(0), filepath.Join(f.t.TempDir(), "overwritten")))
				f.pass(6*time.Second + delay)
				f.addLines(0, 1)
				f.must(f.catalog.Pause(f.t.Context(), "r"))
				f.pass(time.Second)
				f.must(f.catalog.Resume(f.t.Context(), "r"))
				f.pass(time.Minute)

				if gaps := f.gaps("a"); len(gaps) > 0 {
					f.t.Errorf("gaps: %+v", gaps)
				}

				f.wantLines(1)
			})
		})
	}
}
