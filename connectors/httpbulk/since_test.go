package httpbulk_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

func TestSinceHasTheFormThatTheAPITakes(t *testing.T) {
	t.Parallel()

	for _, c := range [][3]string{
		{`time: /t`, `"2026-04-03T12:05:30.9+0200"`, "2026-04-03T10:05:29Z"},
		{`time: /t, overlap: 1h`, `"2026-04-03T10:05:30"`, "2026-04-03T09:05:30"},
		{`time: /t, zone: Asia/Tokyo`, `"2026-04-03 10:05:30"`, "2026-04-03 10:05:29"},
		{`time: /t, zone: Asia/Tokyo`, `"2026-04-03T10:05:30Z"`, "2026-04-03T10:05:29Z"},
		{`time: /t`, `"2026-04-03"`, "2026-04-02"},
		{`time: /t`, `1775210400`, "1775210399"},
		{`time: /t`, `"1775210400.000200"`, "1775210399"},
		{`time: /t`, `1775210400500`, "1775210399000"},
		{`time: /t, format: unix_ms`, `"2026-04-03T10:00:00Z"`, "1775210399000"},
		{`time: /t, format: "%Y-%m-%d %H:%M", zone: Europe/Berlin`, `1775210400`, "2026-04-03 11:59"},
		{`time: /t, format: "%Y-%m-%d %H:%M", zone: Europe/Berlin`, `"2025-10-26T00:30:30Z"`, "2025-10-26 01:29"}, // 2:30 comes twice
		{`time: /t, format: "%Y-%m-%d"`, `"2026-04-03T10:05:30Z"`, "2026-04-02"},
		{`time: /t, start: first`, `null`, "first"},
		{`id: /t`, `"9007199254740993"`, "9007199254740993"},
	} {
		asked := make(chan string, 2)
		address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
			asked <- r.FormValue("s")

			_, _ = fmt.Fprintf(w, `[{"t":%s}]`, c[1])
		})
		config := fmt.Sprintf(`url: %s, read: {path: "/l?s={since}", since: {%s}}`, address, c[0])

		first := readAll(t.Context(), t, config, message.Position{})
		second := readAll(t.Context(), t, config, first.end)

		if err := cmp.Or(first.err, second.err); err != nil {
			t.Fatal(c, err)
		}

		if _, got := <-asked, <-asked; got != c[2] || second.records != nil || second.end.Compare(first.end) != 0 {
			t.Errorf("%s with %s: asked for %q, and got %s at %s", c[0], c[1], got, second, second.end.Token)
		}
	}
}

func TestSinceInABodyIsATextOrANumber(t *testing.T) {
	t.Parallel()

	for start, want := range map[string]string{`7`: `{"a":"\"x>7","b":7}`, `a"b`: `{"a":"\"x>a\"b","b":"a\"b"}`} {
		config := fmt.Sprintf(`url: %s, read: {path: /l, body: '{"a":"\"x>{since}","b":{since}}', since: {id: /0, start: '%s'}}`, servePages(t, map[string]string{"/l " + want: "[[8]]"}), start)
		if got := readAll(t.Context(), t, config, message.Position{}); got.String() != "[8]" || got.err != nil {
			t.Errorf("%s: got %s, %v", start, got, got.err)
		}
	}
}

func TestAValueThatIsNoMarkStopsTheInput(t *testing.T) {
	t.Parallel()

	for key, value := range map[string]string{"time": "20260403100000", "id": "03.04.2026"} {
		config := fmt.Sprintf(`url: %s, read: {path: "/l?s={since}", since: {%s: /t}}`, servePages(t, map[string]string{"/l": `[{"t":"` + value + `"}]`}), key)
		if got := readAll(t.Context(), t, config, message.Position{}); !strings.Contains(fmt.Sprint(got.err), "read.since."+key) {
			t.Errorf("%s: got %s, %v", key, got, got.err)
		}
	}
}

func TestNeitherAnOddValueNorAnEmptyAnswerDisturbsTheMark(t *testing.T) {
	t.Parallel()
	position := message.Position{}

	for _, c := range [][3]string{{"/l", `[[1],["soon"]]`, `[1] ["soon"]`}, {"/l?s=1", `[]`, ""}, {"/l?s=1", `[[1],[2]]`, "[2]"}} {
		got := readAll(t.Context(), t, "url: "+servePages(t, map[string]string{c[0]: c[1]})+`, read: {path: "/l?s={since}", since: {id: /0}}`, position)
		if position = got.end; got.String() != c[2] || got.err != nil {
			t.Errorf("%s: got %s, %v", c[1], got, got.err)
		}
	}
}

func TestAMarkBelongsToItsField(t *testing.T) {
	t.Parallel()
	identify := func(keys, recorded string) (string, error) {
		source, _ := newTestSource(t, `url: http://127.0.0.1, read: {path: "/l?s={since}", `+keys+`}`)
		return source.Identify(t.Context(), connectors.Partition{}, recorded)
	}

	recorded, _ := identify(`since: {time: /t}`, "")
	for keys, isForeign := range map[string]bool{`since: {time: /t, overlap: 1h, format: unix}`: false, `since: {time: /u}`: true, `since: {id: /t}`: true, ``: true} {
		if _, err := identify(keys, recorded); errors.Is(err, checkpoint.ErrForeign) != isForeign {
			t.Errorf("%s: %v", keys, err)
		}
	}
}

// changingList is an API whose records are sorted by id, and that compares their times with >.
// It shows each change at once and deletes nothing. TestRecordsThatSinceMisses pins other APIs.
type changingList struct {
	mu      sync.Mutex
	now     int64
	records []changingRecord
	// before is called ahead of each request, and returns its status.
	before func() int
}

type changingRecord struct {
	ID      int   `json:"id"`
	Version int   `json:"version"`
	Time    int64 `json:"t"`
}

func (l *changingList) change(id int) {
	if id >= len(l.records) {
		id, l.records = len(l.records), append(l.records, changingRecord{})
	}

	l.records[id] = changingRecord{id, l.records[id].Version + 1, l.now}
}

func (l *changingList) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()

	status := l.before()
	w.Header().Set("Date", time.Unix(l.now, 0).UTC().Format(http.TimeFormat))
	w.WriteHeader(status)

	since, _ := strconv.ParseInt(r.FormValue("s"), 10, 64)
	after, _ := strconv.Atoi(cmp.Or(r.FormValue("after"), "-1"))
	offset, _ := strconv.Atoi(r.FormValue("offset"))

	page := slices.DeleteFunc(slices.Clone(l.records), func(record changingRecord) bool { return record.Time <= since || record.ID <= after })
	page, next := page[min(offset, len(page)):], "null"

	if len(page) > 3 {
		page, next = page[:3], strconv.Itoa(page[2].ID)
	}

	text, _ := json.Marshal(page)
	_, _ = io.WriteString(w, `{"v":`+string(text)+`,"c":`+next+`}`)
}

// Records change between any two requests, often in the same second. Requests fail, and runs stop after any record.
// Records may repeat. TestAPassWhoseCursorHasExpiredBeginsAgainOnce and TestAnOffsetIsNotUsedWithAnotherQuery pin repeats.
func TestNoChangeIsMissedWhateverInterruptsAPass(t *testing.T) {
	t.Parallel()

	for _, paging := range []string{`after={cursor}", cursor: {response: /c}`, `after={cursor}", cursor: {item: /id}`, `offset={cursor}"`} {
		for seed := range uint64(15) {
			random, isCalm := rand.New(rand.NewPCG(seed, 0)), false
			list := &changingList{now: 1_700_000_000}
			list.before = func() int {
				for range random.IntN(4) {
					if list.now += random.Int64N(2) * 5; !isCalm {
						list.change(random.IntN(20))
					}
				}

				if !isCalm && random.IntN(8) == 0 {
					return http.StatusInternalServerError
				}

				return http.StatusOK
			}

			config := fmt.Sprintf(`url: %s, read: {items: /v, since: {time: /t}, path: "/l?s={since}&%s}`, serveAPI(t, list.ServeHTTP), paging)
			versions, position := map[int]int{}, message.Position{}

			for run := range 15 {
				got := readAll(t.Context(), t, config, position)

				list.mu.Lock()
				if position = got.end; !isCalm && len(got.after) > 0 && random.IntN(3) == 0 {
					last := random.IntN(len(got.after))
					position, got.records = got.after[last], got.records[:last+1]
				}

				isCalm = run >= 10
				list.mu.Unlock()

				for _, text := range got.records {
					var record changingRecord
					_ = json.Unmarshal([]byte(text), &record)
					versions[record.ID] = record.Version
				}

				if run == 14 && got.records != nil {
					t.Errorf("%s, seed %d: an idle run got %s", paging, seed, got)
				}
			}

			want := map[int]int{}
			for _, record := range list.records {
				want[record.ID] = record.Version
			}

			if !maps.Equal(versions, want) {
				t.Errorf("%s, seed %d: got the versions %v, want %v", paging, seed, versions, want)
			}
		}
	}
}

// A record is an id and a time. In each case, the record 2 never arrives, and no run fails.
func TestRecordsThatSinceMisses(t *testing.T) {
	t.Parallel()

	// An API has its list for each request. The last one stays.
	for name, c := range map[string]struct {
		since string
		lists []string
		want  string
	}{
		"shown later than the overlap": {"time: /1", []string{"[[1,1700000050]]", "[[1,1700000050]]", "[[1,1700000050],[2,1700000049]]"}, "[1,1700000050]"},
		"an id after a greater one":    {"id: /0", []string{"[[3,0]]", "[[3,0]]", "[[2,0],[3,0]]"}, "[3,0]"},
		"sorted by the time of change": {"time: /1", []string{"[[1,1700000010],[2,1700000020],[3,1700000030]]", "[[2,1700000020],[3,1700000030],[1,1700000040]]"}, "[1,1700000010] [3,1700000030] [1,1700000040]"},
		"a deletion shifts the pages":  {"time: /1", []string{"[[1,1700000010],[2,1700000020],[3,1700000030]]", "[[2,1700000020],[3,1700000030]]"}, "[1,1700000010] [3,1700000030]"},
	} {
		var requests atomic.Int64
		address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
			var list [][2]int
			_ = json.Unmarshal([]byte(c.lists[min(int(requests.Add(1)), len(c.lists))-1]), &list)

			since, _ := strconv.Atoi(r.FormValue("s"))
			offset, _ := strconv.Atoi(r.FormValue("o"))
			field := map[string]int{"id: /0": 0, "time: /1": 1}[c.since]
			list = slices.DeleteFunc(list, func(record [2]int) bool { return record[field] <= since })
			_ = json.NewEncoder(w).Encode(list[min(offset, len(list)):min(offset+1, len(list))])
		})
		config := fmt.Sprintf(`url: %s, read: {path: "/l?s={since}&o={cursor}", since: {%s}}`, address, c.since)

		first := readAll(t.Context(), t, config, message.Position{})
		second := readAll(t.Context(), t, config, first.end)

		if got, err := strings.Join(slices.Concat(first.records, second.records), " "), cmp.Or(first.err, second.err); got != c.want || err != nil {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
}

func TestAPassWhoseCursorHasExpiredBeginsAgainOnce(t *testing.T) {
	t.Parallel()
	read := func(from message.Position, pages map[string]string) reading {
		return readAll(t.Context(), t, "url: "+servePages(t, pages)+`, read: {path: "/l?s={since}&c={cursor}", items: /v, cursor: {response: /c}, since: {id: /0}}`, from)
	}

	whole := read(message.Position{}, map[string]string{"/l": `{"v":[[1]],"c":null}`})
	broken := map[string]string{"/l?s=1": `{"v":[[3]],"c":"old"}`}
	stopped := read(whole.end, broken)

	resumed := read(stopped.end, map[string]string{"/l?s=1": `{"v":[[3]],"c":"new"}`, "/l?s=1&c=new": `{"v":[[2]],"c":null}`})
	if stopped.err == nil || resumed.String() != "[3] [2]" || resumed.err != nil {
		t.Errorf("got %v, and then %s, %v", stopped.err, resumed, resumed.err)
	}

	again := read(stopped.end, broken)
	if last := read(again.end, broken); again.String() != "[3]" || last.records != nil || last.err == nil {
		t.Errorf("a page that always fails gave %s, and then %s, %v", again, last, last.err)
	}
}

func TestAnAPIThatIgnoresTheOffsetStopsAPassAfterItsFirstPage(t *testing.T) {
	t.Parallel()
	config := `, read: {path: "/l?s={since}&o={cursor}", since: {id: /0}}`
	ignoring := serveAPI(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "[[1]]") })
	correct := servePages(t, map[string]string{"/l?o=1": "[[2]]", "/l?o=2": "[]"})

	first := readAll(t.Context(), t, "url: "+ignoring+config, message.Position{})
	second := readAll(t.Context(), t, "url: "+correct+config, first.end)

	if first.String() != "[1]" || !strings.Contains(fmt.Sprint(first.err), "same page again") || second.String() != "[2]" || second.err != nil {
		t.Errorf("got %s, %v, and then %s, %v", first, first.err, second, second.err)
	}
}

func TestAnOffsetIsNotUsedWithAnotherQuery(t *testing.T) {
	t.Parallel()
	address := servePages(t, map[string]string{"/l?s=1&o=0": "[[2],[3]]", "/l?s=2&o=0": "[[3],[4]]", "/l?s=2&o=2": "[]"})
	config := "url: " + address + `, read: {path: "/l?s={since}&o={cursor}", since: {id: /0, start: "%d"}}`

	first := readAll(t.Context(), t, fmt.Sprintf(config, 1), message.Position{})
	if second := readAll(t.Context(), t, fmt.Sprintf(config, 2), first.end); first.String() != "[2] [3]" || second.String() != "[3] [4]" || second.err != nil {
		t.Errorf("got %s, and then %s, %v", first, second, second.err)
	}
}

func TestEmptyPagesWithoutEndDoNotMoveTheMark(t *testing.T) {
	t.Parallel()
	address := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
		number, _ := strconv.Atoi(r.FormValue("c"))
		page := map[int]string{0: "[[9]]", 150: "[[5]]"}[number]
		_, _ = fmt.Fprintf(w, `{"v":%s,"c":%s}`, cmp.Or(page, "[]"), cmp.Or(map[int]string{150: "null"}[number], strconv.Itoa(number+1)))
	})
	config := "url: " + address + `, read: {path: "/l?s={since}&c={cursor}", items: /v, cursor: {response: /c}, since: {id: /0}}`

	first := readAll(t.Context(), t, config, message.Position{})
	if second := readAll(t.Context(), t, config, first.end); first.String() != "[9]" || second.String() != "[5]" {
		t.Errorf("got %s, and then %s", first, second)
	}
}
