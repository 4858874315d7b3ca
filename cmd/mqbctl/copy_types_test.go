package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// wantAgreeingParts checks that all parts below dir have one schema, and compares their distinct records.
func wantAgreeingParts(t *testing.T, dir string, want ...string) {
	t.Helper()
	schemas, records := map[string]bool{}, map[string]bool{}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if container.OfPath(path) == "" {
			return err
		}

		content := bytes.NewReader([]byte(contentOf(path)))
		part, err := container.OfPath(path).Open(content, content.Size(), typed.Place{}, container.Limits{})
		if err != nil {
			return err
		}
		defer part.Close()

		schemas[strings.Join(lists.Map(part.Table().Columns, func(c message.Column) string { return c.Name + " " + c.Native }), ", ")] = true
		for record, err := part.Next(nil); err == nil; record, err = part.Next(nil) {
			records[string(record)] = true
		}

		return nil
	})

	if got := slices.Sorted(maps.Keys(records)); err != nil || len(schemas) != 1 || !slices.Equal(got, want) {
		t.Errorf("%s has the schemas %v and the records %s: %v", dir, schemas, got, err)
	}
}

func TestThePartsOfACopyAgree(t *testing.T) {
	t.Parallel()
	in, dir := t.TempDir(), t.TempDir()
	writeInput(t, in, "1.csv", "zip,price\n"+strings.Repeat("10115,5\n", tabular.SampleRecords+1)+"10115,2.75\n")
	writeInput(t, in, "2.csv", "zip,price,note\n01067,3,x\n")
	want := []string{`{"zip":"01067","price":"3.00","note":"x"}`, `{"zip":"10115","price":"2.75","note":null}`, `{"zip":"10115","price":"5.00","note":null}`}

	mustCopy(t, dir, in+"/*.csv", dir+"/resumed/?format=parquet", "--resume", "--limit", "1")
	if r := mustCopy(t, dir, in+"/*.csv", dir+"/resumed/?format=parquet", "--resume"); strings.Contains(r.err, "warning") {
		t.Error(r.err)
	}

	wantAgreeingParts(t, dir+"/resumed", want...)

	mustCopy(t, dir, "object_store:?format=csv&url=file://"+in, "object_store:?format=avro&folders=[\"z=zip\"]&url=file://"+dir+"/objects")
	wantAgreeingParts(t, dir+"/objects", want...)

	writeInput(t, in, "3.csv", "zip,price\n1,free\n")
	r := mustCopy(t, dir, in+"/*.csv", dir+"/resumed/?format=parquet", "--resume")
	if strings.Count(r.err, `"price" is decimal(18,2) in some parts and string in others`) != 1 || !strings.Contains(r.err, `{"price":"string"}`) {
		t.Error(r.err)
	}
}

func TestPartsAgreeOnWhatTheStepsLetThrough(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeInput(t, dir, "1.jsonl", `{"n":1,"a":1,"b":[{"c":1}]}`+"\n"+`{"n":0,"secret":1}`+"\n")
	writeInput(t, dir, "2.jsonl", `{"n":2,"a":"x","b":[{"d":1.5},{"d":"NaN"}]}`+"\n")

	mustCopy(t, dir, dir+"/*.jsonl", dir+"/lake/?format=parquet", "--filter", "n > 0")
	wantAgreeingParts(t, dir+"/lake", `{"n":1,"a":"1","b":[{"c":1,"d":null}]}`, `{"n":2,"a":"x","b":[{"c":null,"d":1.5},{"c":null,"d":"NaN"}]}`)
}

const (
	typedCells = "version,price,at,flag\n10.5,5,2024-01-31 12:00:00.50,true\n10,1.50,2024-01-31T12:00:00,\n9.25,,,false\n"
	textCells  = "11.0.1,free,never,maybe\n"
)

func TestALateTextKeepsTheSpellingOfEarlierCells(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	long := typedCells + strings.Repeat("1,2,,\n", tabular.SampleRecords) + textCells
	mustCopy(t, dir, writeInput(t, dir, "long.csv", long), dir+"/long.parquet")
	wantAsCSV(t, dir+"/long.parquet", long)

	in := writeInput(t, dir, "in.csv", typedCells+textCells+textCells)
	for _, limit := range []string{"3", "1", "0"} {
		mustCopy(t, dir, in, dir+"/resumed.avro", "--resume", "--limit", limit)
	}

	wantAsCSV(t, dir+"/resumed.avro", contentOf(in))
}

//tier:all
func TestALateTextIsRefusedIfSpellingsAreLost(t *testing.T) {
	t.Parallel()

	for cells, isKept := range map[string]bool{
		"5\n-7\n": true, "1.50\n2.25\n": true, "5.0\n1.5\n0.0000123\n123456789012345.0\n": true, "2024-01-31\n": true,
		"1.50\n5\n": false, "1.5\n2.25\n5\n": false, "1.5\n0.000001\n": false, "2024-01-31 12:00:00\n": false,
	} {
		dir := t.TempDir()
		in := writeInput(t, dir, "in.csv", "a\n"+strings.Repeat(cells, tabular.SampleRecords)+"x\n")
		out := "switch:?when=a == \"\"&to=null:&default=" + dir + "/out.parquet" // which can't run twice

		if isKept {
			mustCopy(t, dir, in, out)
			wantAsCSV(t, dir+"/out.parquet", contentOf(in))
		} else {
			wantCopyFails(t, dir, "the spelling of earlier cells is lost", in, out)
		}
	}
}

func TestALateTextLosesNoRecordThatTheInputHasLost(t *testing.T) {
	t.Parallel()
	in, dir := t.TempDir(), t.TempDir()
	args := []string{"object_store:?format=csv&url=file://" + in, dir + "/out.parquet", "--resume"}
	first := writeInput(t, in, "1.csv", "a\n5\n1.50\n")
	mustCopy(t, dir, args...)

	writeInput(t, in, "2.csv", "a\nx\n")
	if err := os.Remove(first); err != nil {
		t.Fatal(err)
	}

	if r := mustCopy(t, dir, args...); !strings.Contains(r.err, `"a" changed from decimal(18,2) to string`) {
		t.Error(r.err)
	}

	wantAsCSV(t, dir+"/out.parquet", "a\n5.00\n1.50\nx\n")
}

func TestCompatibilityIsRefusedWhereItCannotWork(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := writeInput(t, dir, "in.csv", "a\n1\n")

	wantCopyFails(t, dir, "format: parquet", in, dir+"/out.csv?compatibility=spark")
	wantCopyFails(t, dir, "format: parquet", in, dir+"/out.avro?compatibility=spark")
	wantCopyFails(t, dir, "Spark can't read uuid", in, dir+`/out.parquet?compatibility=spark&schema={"a":"list<uuid>"}`)
}

func TestOneFileDoesNotDecideWhichRecordsOfAnotherAreBad(t *testing.T) {
	t.Parallel()
	in, dir := t.TempDir(), t.TempDir()
	copyTo := func(lake, flag string) string {
		return mustCopy(t, dir, in+"/*.jsonl", "object_store:?format=parquet&url=file://"+dir+"/"+lake, "--on-error", "drop", flag).err
	}

	writeInput(t, in, "1.jsonl", `{"a":1}`+"\n"+`{"a":"bad"}`+"\n")
	copyTo("resumed", "--resume")
	copyTo("repeated", "--no-resume")
	writeInput(t, in, "2.jsonl", `{"a":"x"}`+"\n")

	for lake, flag := range map[string]string{"resumed": "--resume", "repeated": "--no-resume"} {
		warnings := copyTo(lake, flag)
		mustCopy(t, dir, dir+"/"+lake+"/*/*/*/*.parquet", dir+"/"+lake+".jsonl")

		records := strings.Fields(contentOf(dir + "/" + lake + ".jsonl"))
		if slices.Sort(records); !slices.Equal(records, []string{`{"a":"x"}`, `{"a":1}`}) || !strings.Contains(warnings, "in some parts") {
			t.Errorf("%s has %s: %s", lake, records, warnings)
		}
	}
}

func TestKeysThatChangeFromFileToFileAreData(t *testing.T) {
	t.Parallel()
	in, dir := t.TempDir(), t.TempDir()

	var want []string
	for _, name := range []string{"a", "b"} {
		for i := range 200 {
			want = append(want, fmt.Sprintf(`{"m":{"%s%03d":1}}`, name, i))
		}

		writeInput(t, in, name+".jsonl", strings.Join(want[len(want)-200:], "\n")+"\n")
	}

	mustCopy(t, dir, in+"/*.jsonl", dir+"/lake/?format=parquet")
	wantAgreeingParts(t, dir+"/lake", want...)
}
