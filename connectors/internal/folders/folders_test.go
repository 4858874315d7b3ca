package folders

import (
	"bytes"
	"io/fs"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	_ "time/tzdata"

	"github.com/mqbridge/mqb/message"
)

func newNamer(t testing.TB, levels, zone string, log *slog.Logger) *Namer {
	t.Helper()
	layout, err := Compile(Config{Folders: strings.Split(levels, ";"), FolderTimezone: zone})
	if err != nil {
		t.Fatal(err)
	}

	return layout.NewNamer(log)
}

func batchOf(payload string) *message.Batch {
	batch := message.NewBatch()
	batch.Append([]byte(payload), 0, 1)
	batch.AddText("mqb.src.time", "1798241400000")
	return batch
}

func TestTheFolderOfARecord(t *testing.T) {
	t.Parallel()
	const berlin = "Europe/Berlin"
	for _, c := range []struct{ levels, zone, value, want string }{
		{"day(v)", "", `"2026-12-25T23:30:00Z"`, "day=2026-12-25/"},
		{"day(v)", "", `"2026-12-25 23:30:00.123456-05"`, "day=2026-12-26/"},
		{"day(v)", berlin, `"2026-12-25T23:30:00Z"`, "day=2026-12-26/"},
		{"day(v)", berlin, `"2026-12-25 23:30:00"`, "day=2026-12-25/"},
		{"day(v)", "America/Lima", `"2026-12-25"`, "day=2026-12-25/"},
		{"year(v);month(v);day(v);hour(v)", "", `1798241400`, "year=2026/month=12/day=25/hour=23/"},
		{"dt=day(v);hour(v)", berlin, `1798241400000`, "dt=2026-12-26/hour=00/"},
		{"hour(v)", "", `"1798241400000000"`, "hour=2026-12-25-23/"},
		{"month(v)", "", `1798241400000000000`, "month=2026-12/"},
		{"day(v)", "", `946684799.5`, "day=1999-12-31/"},
		{"day(metadata:mqb.src.time)", "", `1`, "day=2026-12-25/"},
		{"day(v);missing", "", `null`, "day=" + NullValue + "/missing=" + NullValue + "/"},
		{"v", "", `""`, "v=" + NullValue + "/"},
		{"v", "", `"NULL"`, "v=%4EULL/"},
		{"v", "", `9007199254740993`, "v=9007199254740993/"},
		{"v.city", "", `{"city":"S\u00e3o Paulo"}`, "city=São%20Paulo/"},
		{"v", "", "\"\U0001F600\U0001FAE9\"", "v=\U0001F600%F0%9F%AB%A9/"},
		{"v", "", `"../a=b%\n.."`, "v=..%2Fa%3Db%25%0A.%2E/"},

		{"day(v)", "", `"2026-02-30"`, `folders: field v has the value "2026-02-30", which is not a time`},
		{"day(v)", "", `"03.04.2026"`, "not a time"},
		{"day(v)", "", `20261225`, "not a time"},
		{"day(v)", "", `20261225120000`, "not a time"},
		{"day(v)", "", `true`, "not a time"},
		{"v", "", `[1]`, "is an object or an array"},
		{"v", "", `"` + strings.Repeat("x", 254) + `"`, "is too long"},
		{"a=v;b=v;c=v", "", `"` + strings.Repeat("x", 200) + `"`, "is too long"},
		{"v", "", `"open`, "not JSON"},
	} {
		got, err := newNamer(t, c.levels, c.zone, nil).Folder(batchOf(`{"v":`+c.value+`}`), 0)
		if string(got) != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s of %s: got %q, %v; want %q", c.levels, c.value, got, err, c.want)
		}
	}
}

func TestATableSaysWhatATimeMeans(t *testing.T) {
	t.Parallel()
	namer := newNamer(t, "day(v)", "Europe/Berlin", nil)
	for value, table := range map[string]*message.Table{
		`"2026-12-25 23:30:00"`:            {Columns: []message.Column{{Name: "v", Type: message.TypeInstant}}},
		`{"$date":"2026-12-25T23:30:00Z"}`: {Rest: &message.Column{Spelling: message.SpellingExtendedJSON}},
		`"26.12.2026"`:                     {Rest: &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DateOrder: "DMY"}}},
	} {
		batch := batchOf(`{"v":` + value + `}`)
		batch.DescribeAll(table)
		if got, err := namer.Folder(batch, 0); string(got) != "day=2026-12-26/" {
			t.Errorf("%s: got %q, %v", value, got, err)
		}
	}
}

func TestAMissingFieldIsReportedOnce(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	namer := newNamer(t, "contry", "", slog.New(slog.NewTextHandler(&log, nil)))
	for range 2 {
		_, _ = namer.Folder(batchOf(`{"country":"DE"}`), 0)
	}

	if strings.Count(log.String(), "without a value in contry") != 1 {
		t.Errorf("the log is %q", &log)
	}
}

func TestMistakesInTheKeys(t *testing.T) {
	t.Parallel()
	for want, config := range map[string]Config{
		"unknown function":                 {Folders: []string{"week(at)"}},
		"write a list such as":             {Folders: []string{"day=${payload:at}"}},
		"like an earlier folder":           {Folders: []string{"day(a)", "day(b)"}},
		"use the order year":               {Folders: []string{"day(a)", "year(a)"}},
		"write NAME=_id":                   {Folders: []string{"_id"}},
		`unknown time zone "Local"`:        {Folders: []string{"day(a)"}, FolderTimezone: "Local"},
		"no effect without a folder such":  {Folders: []string{"a"}, FolderTimezone: "UTC"},
		"max_open_parts: has no effect":    {MaxOpenParts: 3},
		"folder_timezone: has no effect w": {FolderTimezone: "UTC"},
	} {
		if _, err := Compile(config); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", config, err, want)
		}
	}
}

func TestNamingAllocatesNothing(t *testing.T) {
	namer := newNamer(t, "day(at);hour(ms);user.country", "Europe/Berlin", nil)
	batch := batchOf(`{"at":"2026-12-25T23:30:00Z","ms":1798241400000,"user":{"country":"a/b"}}`)
	if n := testing.AllocsPerRun(20, func() { _, _ = namer.Folder(batch, 0) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzAValueStaysOneName(f *testing.F) {
	f.Add("v", `{"v":"../x"}`)
	f.Add("d=day(v.0)", `{"v":["2026-01-01"]}`)
	f.Fuzz(func(t *testing.T, level, payload string) {
		if back, err := url.PathUnescape(string(appendEscaped(nil, []byte(payload)))); err != nil || back != payload {
			t.Fatalf("%q comes back as %q, %v", payload, back, err)
		}

		layout, err := Compile(Config{Folders: []string{level}})
		if err != nil {
			return
		}

		folder, err := layout.NewNamer(nil).Folder(batchOf(payload), 0)
		if err == nil && (!fs.ValidPath(string(folder)+"part") || bytes.Count(folder, []byte("/")) != 1 || bytes.Count(folder, []byte("=")) != 1) {
			t.Fatalf("the folder is %q", folder)
		}
	})
}
