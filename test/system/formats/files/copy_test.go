//go:build servers

package files

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func numberedLines(format string, from, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format+"\n", from+i)
	}

	return text.String()
}

func TestInterruptedCopyLeavesAValidFileAndResumes(t *testing.T) {
	s := newShell(t)
	s.write("in.jsonl", numberedLines(`{"id":%d}`, 0, 1))
	waiting := s.copyCommand("in.jsonl", "a.parquet", "--resume", "--wait", "1h")
	fleettest.Must(t, waiting.Start())
	fleettest.AwaitFile(t, s.dir+"/.a.parquet.mqb.rows", time.Minute)
	fleettest.Must(t, waiting.Process.Signal(os.Interrupt))
	_ = waiting.Wait()
	s.equal(s.copy("a.parquet", "-"), s.read("in.jsonl"))

	s.write("in.jsonl", numberedLines(`{"id":%d}`, 0, 3))
	s.copy("in.jsonl", "a.parquet", "--resume")
	s.equal(s.copy("a.parquet", "-"), s.read("in.jsonl"))
}

func TestFileIsValidHoweverACopyEnds(t *testing.T) {
	s := newShell(t)
	const first, last = "{\"id\":1}\n", "{\"id\":3}\n"
	s.write("in.jsonl", first+"[2]\n"+last)

	s.copyFails("object", "in.jsonl", "stopped.parquet")
	s.equal(s.copy("stopped.parquet", "-"), first)

	s.copy("in.jsonl", "fanout:?to=a.parquet&to=b.avro", "--dlq", "rejected.jsonl")
	s.equal(s.copy("a.parquet", "-")+s.copy("b.avro", "-"), first+last+first+last)

	s.write("empty.jsonl", "")
	out, err := s.copyCommand("empty.jsonl", "none.parquet").CombinedOutput()
	if left, _ := filepath.Glob(s.dir + "/*none*"); err != nil || len(left) > 0 || !strings.Contains(string(out), "none.parquet is not written") {
		t.Errorf("an empty input: %v, %v, %s", err, left, out)
	}

	// A copy that follows its input shows records without ending. This one waits for them.
	follower := s.copyCommand("a.parquet", "followed.parquet", "--drain=false")
	fleettest.Must(t, follower.Start())
	fleettest.AwaitFile(t, s.dir+"/followed.parquet", time.Minute)
	s.equal(s.copy("followed.parquet", "-", "--limit", "2", "--drain=false"), first+last)
	fleettest.Must(t, follower.Process.Kill())
	_ = follower.Wait()
}

func TestMistakesNameTheirSetting(t *testing.T) {
	s := newShell(t)
	s.write("in.csv", "id\n1\n")
	s.copy("in.csv", "data?format=parquet")
	for command, text := range map[string]string{
		"data null:":                             "is Parquet, not text (set format: parquet)",
		"data?format=avro null:":                 "set format: parquet",
		"in.csv?format=parquet null:":            "not Parquet",
		"a.parquet?encoding=utf-16le null:":      "encoding: has no effect",
		"a.avro?mode=subscribe null:":            "mode: subscribe",
		"in.csv out.csv?ignore_folders=true":     "ignore_folders: has an effect only",
		"in.csv data --append":                   "it is Parquet",
		"in.csv a.parquet?format=normal":         "set format: parquet",
		"in.csv a.parquet?csv.header=false":      "csv: has no effect",
		"in.csv a.parquet?delimiter=x":           "delimiter: has no effect",
		"in.csv a.parquet.gz":                    "remove .gz",
		"in.csv a.avro?compression=lz4":          "Avro has no lz4",
		"in.csv a.csv?compression=snappy":        "snappy is for",
		`in.csv a.csv?schema={"id":"int64"}`:     "schema: has an effect only",
		`in.csv a.avro?schema={"id":"nonsense"}`: "is not a type",
		"in.csv null: --dlq bad.parquet":         "cannot hold dead letters",
	} {
		s.copyFails(text, strings.Fields(command)...)
	}
}
