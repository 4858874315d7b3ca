//go:build servers

package advice

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func (l *lab) bucketInput() string {
	return fmt.Sprintf(`input: {object_store: {url: "file://%s/in/", format: raw, polling_interval_ms: 50}, %s}`, l.Dir, fileCheck)
}

func TestObjectChanged(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	out := l.newTable()
	l.sendFile("in/a.jsonl", fileLines(0, 9, 5))
	l.writeRoute(l.bucketInput(), out.output())
	l.fails("mqbctl run routes.yaml")

	l.sendFile("in/a.jsonl", fileLines(0, 7))
	advised := take(t, remedy.ObjectChanged, l.fails("mqbctl run routes.yaml"))
	l.must("cp in/a.jsonl in/b.jsonl && : >in/a.jsonl && mqbctl run routes.yaml")
	advised.check(t, compare(numbers(0, 9), out.ids()), tally{lost: 2, twice: 5})
}

//tier:soak otherwise
func TestObjectsLate(t *testing.T) {
	t.Parallel()
	const read = 1030 // a partition remembers 1,024 objects by name
	for name, twice := range map[string]int{"onto itself": 0, "otherwise": read} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newCluster(t)
			out := l.newTable()
			store := func(folder, age string, ids []int) {
				for _, id := range ids {
					fleettest.Write(t, l.Dir, fmt.Sprintf("%s/%d.jsonl", folder, id), fileLines(id, id))
				}

				l.must(fmt.Sprintf("touch -d '1 %s ago' %s/* && mkdir -p in && mv %[2]s in/", age, folder))
			}

			early, late := numbers(0, read-1), numbers(read, read+199)
			store("early", "hour", early)
			l.apply(l.bucketInput(), out.output())
			out.await(early...)

			store("late", "day", late)
			advised := take(t, remedy.ObjectsLate, l.awaitAdvice("late object"))
			if twice == 0 {
				advised = advised.between(t, name, ";")
				l.must("touch in/late/* && mqbctl resume r")
			} else {
				advised = advised.between(t, name, "")
				l.follow(advised)
			}

			out.await(late...)
			l.awaitFileRouteDone()
			advised.check(t, compare(slices.Concat(early, late), out.ids()), tally{twice: twice})
		})
	}
}

// bucketBackup is a route that backs a topic up, with one part for each call of add.
type bucketBackup struct {
	*lab
	in *topic
}

func newBucketBackup(t *testing.T) bucketBackup {
	t.Helper()
	b := bucketBackup{newLab(t), newTopic(t)}
	b.writeTo("backup")
	b.add()

	return b
}

func (b bucketBackup) writeTo(folder string) {
	b.writeRoute(b.in.input(), fmt.Sprintf(`output: {object_store: {url: "file://%s/%s/", date_partition: false}}`, b.Dir, folder), "faithful_copy: true", "exit_on_empty: true")
}

// add backs up ten more records, and returns what the run says.
func (b bucketBackup) add() string {
	b.t.Helper()
	b.in.send(0, 10)

	return b.must("mqbctl run routes.yaml")
}

// restore is the command that copies a backup into restored.jsonl.
func (b bucketBackup) restore(folder, settings string) string {
	return fmt.Sprintf("mqbctl copy 'object_store:?url=file://%s/%s/%s' 'restored.jsonl?format=normal' --faithful --drain", b.Dir, folder, settings)
}

func (b bucketBackup) cost() tally {
	b.t.Helper()
	return compare(b.in.sent, fileIDsIn(b.must("mqbctl copy 'restored.jsonl?format=normal' -")))
}

var bucketFiller = regexp.MustCompile(`empty object named (\S+)`)

const bucketSecondPart = "backup/part-*-00000000000000000010-*"

func TestPartMissing(t *testing.T) {
	t.Parallel()
	b := newBucketBackup(t)
	b.add()
	b.add()
	b.must("rm " + bucketSecondPart)

	advised := take(t, remedy.PartMissing, b.fails(b.restore("backup", "")))
	b.must("touch backup/" + bucketFiller.FindStringSubmatch(advised.text)[1])
	b.must(b.restore("backup", "") + " --resume")
	advised.check(t, b.cost(), tally{lost: 10})
}

func TestPartDamaged(t *testing.T) {
	t.Parallel()
	b := newBucketBackup(t)
	b.add()
	b.add()
	b.must("part=$(echo " + bucketSecondPart + ") && head -8 $part >cut && cat cut >$part")

	advised := take(t, remedy.PartDamaged, b.fails(b.restore("backup", "")))
	b.must("cp -a backup damaged && mv " + bucketSecondPart + " . && touch backup/" + bucketFiller.FindStringSubmatch(advised.text)[1])
	b.must(b.restore("backup", "") + " --resume")
	advised.between(t, "move it out", ";").check(t, b.cost(), tally{lost: 10})

	// The two records are lost by the damage, and not by this remedy.
	b.must("rm restored.jsonl && " + b.restore("damaged", "&on_decode_error=skip"))
	b.in.sent = slices.Delete(b.in.sent, 18, 20)
	advised.between(t, "on_decode_error: skip", "").check(t, b.cost(), tally{})
}

func TestBackupLacksBeginning(t *testing.T) {
	t.Parallel()
	b := newBucketBackup(t)
	b.must("rm -r backup/*")

	_, warning, _ := strings.Cut(b.add(), "lacks its beginning")
	warning, _, _ = strings.Cut(warning, "\n")
	advised := take(t, remedy.BackupLacksBeginning, warning)

	b.writeTo("new")
	b.must("mqbctl run routes.yaml --position earliest")
	b.must(b.restore("new", ""))
	advised.check(t, b.cost(), tally{})
}
