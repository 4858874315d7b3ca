//go:build servers

package advice

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// fileName needs quotes in a shell.
const fileName = "Joe's list.jsonl"

// fileLines returns a line for each id from first to last. The step fileCheck refuses those of bad.
func fileLines(first, last int, bad ...int) string {
	var text strings.Builder
	for _, id := range numbers(first, last) {
		if slices.Contains(bad, id) {
			text.WriteString(`{"id":"bad"}` + "\n")
		} else {
			fmt.Fprintf(&text, `{"id":%d}`+"\n", id)
		}
	}

	return text.String()
}

const fileCheck = "steps: [{cast: {id: int}}]"

var fileID = regexp.MustCompile(`"id":(\d+)`)

func fileIDsIn(text string) (ids []int) {
	for _, match := range fileID.FindAllStringSubmatch(text, -1) {
		id, _ := strconv.Atoi(match[1])
		ids = append(ids, id)
	}

	return ids
}

// sendFile gives a name a new file, as an upload or an editor does.
func (l *lab) sendFile(name, text string) {
	l.t.Helper()
	path := filepath.Join(l.Dir, name)
	fleettest.Must(l.t, os.MkdirAll(filepath.Dir(path), 0o700))
	fleettest.Must(l.t, os.Rename(fleettest.Write(l.t, l.Dir, "upload", text), path))
}

// fileIDs returns the ids in the visible files at or below a path.
func (l *lab) fileIDs(name string) (ids []int) {
	_ = filepath.WalkDir(filepath.Join(l.Dir, name), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasPrefix(entry.Name(), ".") {
			return nil //nolint:nilerr // the output may not exist yet
		}

		text, _ := os.ReadFile(path)
		if filepath.Ext(path) == ".parquet" && len(text) > 0 {
			fleettest.Write(l.t, l.Dir, "seen.parquet", string(text))
			text = []byte(l.must("mqbctl copy seen.parquet -"))
		}

		ids = append(ids, fileIDsIn(string(text))...)
		return nil
	})
	return ids
}

// awaitFileIDs waits for these ids at or below a path, and returns all that are there.
func (l *lab) awaitFileIDs(name string, ids ...int) []int {
	l.t.Helper()
	return awaitRecords(l.t, func() []int { return l.fileIDs(name) }, ids...)
}

// fileInput is the key of a route that reads a pattern in the folder in.
func (l *lab) fileInput(pattern, keys string) string {
	return fmt.Sprintf("input: {file: {path: %q, format: raw, %s}, %s}", filepath.Join(l.Dir, "in", pattern), keys, fileCheck)
}

// fileOutputs are the outputs that differ in how they take a reset. DIR stands for their folder.
var fileOutputs = map[string]string{
	"file":    `output: {file: {path: "DIR/${partition}.jsonl", format: raw}}`,
	"one":     `output: {file: {path: "DIR/all.jsonl", format: raw}}`,
	"parquet": `output: {file: {path: "DIR/${partition}.parquet", format: parquet}}`,
	"parts":   `output: {file: {path: "DIR", format: raw, name_by: source_position}}`,
	"skip":    `output: {file: {path: "DIR", format: raw, name_by: source_position}}` + "\n    existing_parts: skip",
	"bucket":  `output: {object_store: {url: "file://DIR/", format: raw}}`,
	"fanout":  `output: {fanout: [{file: {path: "DIR/${partition}.jsonl", format: raw}}, {"null": {}}]}`,
}

// fileOutput is the key of a route that writes below the folder out.
func (l *lab) fileOutput(kind, folder string) string {
	return strings.ReplaceAll(fileOutputs[kind], "DIR", filepath.Join(l.Dir, "out", folder))
}

// fileStop is a route that has stopped at the bad record 5 of a file with the ids 0 to 9, and has read another file with 100 to 109.
type fileStop struct {
	*lab
	input, kind string
}

var fileStopIDs = slices.Concat(numbers(0, 9), numbers(100, 109))

func newFileStop(t *testing.T, inputKeys, kind string) fileStop {
	t.Helper()
	l := newCluster(t)
	l.sendFile("in/"+fileName, fileLines(0, 9, 5))
	l.sendFile("in/other.jsonl", fileLines(100, 109))

	stop := fileStop{l, l.fileInput("*.jsonl", inputKeys) + "\n    exit_on_empty: true", kind}
	l.apply(stop.input, l.fileOutput(kind, "old"))
	l.awaitAdvice("dlq")
	fleettest.Done(t, l.Fleet, 1, patience)

	return stop
}

// correct replaces the bad file, and returns the advice at the gap.
func (s fileStop) correct(t *testing.T, text string) advice {
	t.Helper()
	s.must("cp -l in/J* original")
	s.sendFile("in/"+fileName, text)
	s.must("mqbctl resume r")

	return take(t, remedy.FileChanged, s.awaitAdvice("original file"))
}

const fileDropFolder = "delete: true, complete_files: true"

//tier:soak (drop_)?(file|skip|bucket|fanout)
func TestCorrectedFileContinuesAtItsPosition(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"file", "parquet", "parts", "skip", "bucket", "fanout", "drop_parts", "drop_file"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kind, isDrop := strings.CutPrefix(name, "drop_")
			s := newFileStop(t, map[bool]string{true: fileDropFolder}[isDrop], kind)

			advised := s.correct(t, fileLines(0, 9)).between(t, "If the new file", "; or")
			s.follow(advised)
			advised.check(t, compare(fileStopIDs, s.awaitFileIDs("out", 9, 109)), tally{})
		})
	}
}

//tier:soak parts|bucket|fanout|drop_file
func TestChangedFileIsReadFromItsStart(t *testing.T) {
	t.Parallel()
	for name, twice := range map[string]int{"file": 4, "parquet": 4, "bucket": 4, "parts": 14, "skip": 14, "fanout": 14, "drop_parts": 4, "drop_file": 4} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kind, isDrop := strings.CutPrefix(name, "drop_")
			s := newFileStop(t, map[bool]string{true: fileDropFolder}[isDrop], kind)

			advised := s.correct(t, fileLines(1, 8)).between(t, "otherwise", "")
			folder, last := "old", []int{8}
			if strings.Contains(advised.text, "new path") {
				folder = "new"
				s.writeRoute(s.input, s.fileOutput(kind, folder))
			}

			if twice > 4 {
				last = append(last, 109)
			}

			s.follow(advised)
			s.awaitFileIDs("out/"+folder, last...)
			advised.check(t, compare(fileStopIDs, s.fileIDs("out")), tally{lost: 1, twice: twice})
		})
	}
}

func TestOriginalFileIsMovedBack(t *testing.T) {
	t.Parallel()
	s := newFileStop(t, "", "file")
	advised := s.correct(t, fileLines(20, 29)).between(t, "move the original", ";")

	s.must(`mv original "$(echo in/J*)" && mqbctl resume r`)
	s.writeRoute(s.input, s.fileOutput("file", "old"), "on_error: drop")
	s.must("mqbctl apply routes.yaml")
	advised.check(t, compare(slices.Delete(slices.Clone(fileStopIDs), 5, 6), s.awaitFileIDs("out", 9)), tally{})
}

func TestDeletedFileIsGivenUp(t *testing.T) {
	t.Parallel()
	s := newFileStop(t, "", "file")
	s.must("rm in/J* && mqbctl resume r")

	advised := take(t, remedy.FileDeleted, s.awaitAdvice("an empty file")).between(t, "otherwise", "")
	s.sendFile("in/"+fileName, "")
	s.follow(advised)
	s.awaitFileRouteDone()
	advised.check(t, compare(fileStopIDs, s.fileIDs("out")), tally{lost: 5})
}

//tier:soak
func TestDeletedParquetFileIsGivenUp(t *testing.T) {
	t.Parallel()
	l := newCluster(t)
	out := l.newTable()
	harness.SQLiteExec(t, out.path, "DROP TABLE t; CREATE TABLE t (id integer CHECK (id < 5))")
	l.sendFile("list.jsonl", fileLines(0, 9))
	l.must("mqbctl copy list.jsonl in/list.parquet")
	l.apply(fmt.Sprintf("input: {file: {path: %q, format: parquet}}", filepath.Join(l.Dir, "in/*.parquet")), out.output(), "batch_size: 5")
	l.awaitAdvice("dlq")
	l.must("rm in/list.parquet && mqbctl resume r")

	advised := take(t, remedy.FileDeleted, l.awaitAdvice("an empty file")).between(t, "otherwise", "")
	l.sendFile("in/list.parquet", "")
	l.follow(advised)
	l.awaitFileRouteDone()
	advised.check(t, compare(numbers(0, 9), out.ids()), tally{lost: 5})
}

func TestFileDeletedFromADropFolderIsGivenUp(t *testing.T) {
	t.Parallel()
	s := newFileStop(t, fileDropFolder, "file")
	s.must("rm in/J* && mqbctl resume r")

	advised := take(t, remedy.FileChanged, s.awaitAdvice("original file")).between(t, "otherwise", "")
	s.follow(advised)
	s.awaitFileRouteDone()
	advised.check(t, compare(fileStopIDs, s.fileIDs("out")), tally{lost: 5})
}

// awaitFileRouteDone waits until each partition is at its end, or has retired.
func (l *lab) awaitFileRouteDone() {
	l.t.Helper()
	fleettest.Must(l.t, l.Until(l.t.Context(), patience, "all is done", func(all fleet.Leases) bool { return all.Count("done", "") == len(all) }))
}

func TestFinishedFileReplaced(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"file", "parts"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			l := newCluster(t)
			l.sendFile("in/"+fileName, fileLines(0, 9))
			l.sendFile("in/other.jsonl", fileLines(100, 109))
			l.apply(l.fileInput("*.jsonl", "on_replace: fail"), l.fileOutput(kind, ""), map[string]string{"parts": "roll: {age: 100ms}"}[kind])
			l.awaitFileIDs("out", 9, 109)
			l.sendFile("in/"+fileName, fileLines(7, 19))

			advised := take(t, remedy.FinishedFileReplaced, l.awaitAdvice("has the name now"))
			if strings.Contains(advised.text, "on_replace: warn") {
				l.must("sed -i 's/on_replace: fail/on_replace: warn/' routes.yaml")
			}

			l.follow(advised)
			advised.check(t, compare(slices.Concat(numbers(0, 19), numbers(100, 109)), l.awaitFileIDs("out", 19)), tally{twice: 3})
		})
	}
}

// newFileLog returns a route that has read a log with this text. Its node is stopped, so it has no file open.
func newFileLog(t *testing.T, text string) *lab {
	t.Helper()
	l := newCluster(t)
	l.sendFile("in/app.log", text)
	l.apply(l.fileInput("app.log", ""), l.fileOutput("one", ""))
	l.awaitFileCommit(len(fileIDsIn(text)))
	l.StopAll()

	return l
}

// awaitFileCommit waits until the only partition has committed a position with this number.
func (l *lab) awaitFileCommit(number int) {
	l.t.Helper()
	harness.Eventually(l.t, patience, func() error {
		if out, _ := l.try("mqbctl checkpoint show r -o json", ""); !strings.Contains(out, fmt.Sprintf(`"position": "%d"`, number)) {
			return fmt.Errorf("the position is not %d: %s", number, out)
		}

		return nil
	})
}

func TestRotatedFileLost(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]int{"put the whole": 0, "otherwise": 10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newFileLog(t, fileLines(0, 9))
			l.must("mv in/app.log old")
			l.sendFile("in/app.log.1", fileLines(10, 19))
			l.sendFile("in/app.log", fileLines(20, 29))
			l.must("touch -d '1 second' in/app.log.1 && touch -d '2 seconds' in/app.log")
			fleettest.Start(t, l.Fleet, "n1")

			advised := take(t, remedy.RotatedFileLost, l.awaitAdvice("whole file"))
			if lost == 0 {
				advised = advised.between(t, name, ";")
				l.must("cp -p old in/app.log.2 && mqbctl resume r")
			} else {
				advised = advised.between(t, name, "")
				l.follow(advised)
			}

			advised.check(t, compare(numbers(0, 29), l.awaitFileIDs("out", 29)), tally{lost: lost})
		})
	}
}

func TestRotatedFileUnmatched(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]int{"let path match": 0, "otherwise": 10} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newFileLog(t, "")
			l.sendFile("in/app.1.log", fileLines(0, 9))
			fleettest.Write(t, l.Dir, "in/app.log", fileLines(10, 19))
			fleettest.Start(t, l.Fleet, "n1")

			advised := take(t, remedy.RotatedFileUnmatched, l.awaitAdvice("let path match"))
			last := []int{19}
			if lost == 0 {
				advised, last = advised.between(t, name, ";"), []int{9, 19}
				l.writeRoute(l.fileInput("app*.log", ""), l.fileOutput("file", ""))
			} else {
				advised = advised.between(t, name, "")
			}

			l.follow(advised)
			advised.check(t, compare(numbers(0, 19), l.awaitFileIDs("out", last...)), tally{lost: lost})
		})
	}
}

func TestFileMayBeLoaded(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.sendFile("list.jsonl", fileLines(0, 9))
	l.must("mkdir in && mqbctl copy list.jsonl in/list.parquet && mqbctl copy list.jsonl in/same.parquet && rm in/.*.json")
	input := fmt.Sprintf("input: {file: {path: %q, format: parquet", filepath.Join(l.Dir, "in/*.parquet"))
	l.writeRoute(input+"}}", l.fileOutput("file", ""))
	l.must("mqbctl run routes.yaml")

	l.writeRoute(input+", delete: true}}", l.fileOutput("file", ""))
	advised := take(t, remedy.FileMayBeLoaded, l.fails("mqbctl run routes.yaml --position keep"))
	l.must("cp in/list.parquet in/.new && mv in/.new in/list.parquet && mv in/same.parquet . && mqbctl run routes.yaml")
	advised.check(t, compare(slices.Concat(numbers(0, 9), numbers(0, 9)), l.fileIDs("out")), tally{twice: 10})
}
