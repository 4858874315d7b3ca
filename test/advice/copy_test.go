//go:build servers

package advice

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/harness"
)

// copyTarget is the URI of the table.
func (o table) copyTarget() string {
	return "'sqlite://" + o.path + "?table=t&columns=auto'"
}

// copyUntilBadLine leaves a copy of the ids 0 to 9 unfinished after five of them, and corrects the input in place.
func (l *lab) copyUntilBadLine(line string) {
	l.t.Helper()
	l.sendFile("in.jsonl", fileLines(0, 4)+"{\n")
	l.fails(line)
	l.sendFile("good.jsonl", fileLines(0, 9))
	l.must("cat good.jsonl >in.jsonl")
}

func TestUnfinishedCopyIntoATable(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.newTable()
	line := "mqbctl copy in.jsonl " + out.copyTarget()
	l.copyUntilBadLine(line)

	advised := take(t, remedy.CopyUnfinished, l.fails(line))
	l.must(line + " --no-resume")
	advised.between(t, "--no-resume", "").check(t, compare(numbers(0, 9), out.ids()), tally{twice: 5})
}

func TestUnfinishedCopyIntoAFile(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	const line = "mqbctl copy 'in.jsonl?format=strict_json' out/old.jsonl"
	l.copyUntilBadLine(line)

	advised := take(t, remedy.CopyUnfinished, l.fails(line))
	if l.fails(line + " --no-resume"); strings.Contains(advised.text, "--no-resume") {
		t.Errorf("the file refuses what mqb advises: %s", advised.text)
	}

	l.must("mqbctl copy in.jsonl out/new.jsonl")
	advised.between(t, "another DST", "").check(t, compare(numbers(0, 9), l.fileIDs("out")), tally{twice: 5})
}

func TestUnfinishedCopyFromAQueue(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.newTable()
	harness.SQLiteExec(t, out.path, "DROP TABLE t; CREATE TABLE t (id integer CHECK (id < 5))")
	harness.SQLiteExec(t, l.Dir+"/queue.db", `CREATE TABLE q (id integer PRIMARY KEY, payload text, locked_until text);
		WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 9) INSERT INTO q SELECT i, json_object('id', i), NULL FROM n`)
	line := "mqbctl copy 'sqlite://" + l.Dir + "/queue.db?table=q&delete_after_read=true' " + out.copyTarget() + " --drain --batch-size 1"

	advised := take(t, remedy.QueueCopyUnfinished, l.fails(line))
	written := out.ids()
	harness.SQLiteExec(t, out.path, "DROP TABLE t; CREATE TABLE t (id integer)")
	l.must(line + " --no-resume")
	advised.check(t, compare(numbers(0, 9), append(written, out.ids()...)), tally{})
}

func TestCopyOfABackupFolderAdvisesObjectStore(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.sendFile("backup/2026/part-t-0000000000-00000000000000000000-00000000000000000000.jsonl",
		`{"message_id":"01","payload":"{\"id\":7}","metadata":{"mqb.src.faithful":"1"}}`+"\n")
	restore := func(source string) string {
		return "mqbctl copy " + source + " 'out.jsonl?format=normal' --faithful --drain"
	}

	var source string
	for _, settings := range []string{"", "?format=normal"} {
		said := l.fails(restore("'file://" + l.Dir + "/backup/" + settings + "'"))
		if source = regexp.MustCompile(`'object_store:[^']+'`).FindString(said); source == "" {
			t.Fatal(said)
		}
	}

	l.must(restore(strings.Replace(source, "/srv", l.Dir, 1)))
	if got := fileIDsIn(l.must("mqbctl copy 'out.jsonl?format=normal' -")); !slices.Equal(got, []int{7}) {
		t.Errorf("the restore has %v", got)
	}
}

func TestJoinedFilesChanged(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.sendFile("in/a.jsonl", fileLines(0, 4))
	l.sendFile("in/b.jsonl", fileLines(5, 6)+"{\n")
	const line = "mqbctl copy 'in/*.jsonl?format=strict_json' out.jsonl"
	l.fails(line)

	l.sendFile("in/b.jsonl", fileLines(5, 9))
	advised := take(t, remedy.JoinedFilesChanged, l.fails(line+" --resume"))
	restart := advised.between(t, "otherwise", "")
	l.follow(restart)
	l.must(line + " --resume")
	restart.check(t, compare(numbers(0, 9), l.fileIDs("out.jsonl")), tally{twice: 7})

	l.must(line + " --overwrite")
	advised.between(t, "--overwrite", ";").check(t, compare(numbers(0, 9), l.fileIDs("out.jsonl")), tally{})
}
