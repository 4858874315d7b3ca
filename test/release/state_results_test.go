//go:build servers

package release

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/text/unicode15"
	"github.com/mqbridge/mqb/test/harness"
)

// letterTime matches when a dead letter was written.
// TestALetterHasTheMillisecondsOfItsRefusal pins it.
var letterTime = regexp.MustCompile(`(timestamp_ms":")\d+`)

// letterEntry matches the step that refused a dead letter. Letters of the first release don't name it.
// TestASharedTableKeepsTheLetterOfEachSwitch pins it.
var letterEntry = regexp.MustCompile(`,"mqb\.dlq\.entry":"[^"]+"`)

// results returns the files whose names begin with out, and the outputs in servers.
func (s *site) results() fixture {
	results := fixture{}
	for name, data := range readTree(s.t, s.dir) {
		switch {
		case !strings.HasPrefix(name, "out"), strings.HasSuffix(name, "/"), strings.Contains(name, "_mqb"), strings.Contains(name, ".db-"):
		case strings.HasSuffix(name, ".db"):
			const query = `SELECT group_concat(id || ' ' || message_id || ' ' || note, char(10) ORDER BY id) FROM orders`
			results[name] = []byte(harness.SQLiteValue[string](s.t, s.path(name), query))
		case strings.Contains(name, "/"):
			results[name] = data
		default:
			// The members of an appended file end with its commits, which depend on time.
			results[name+".plain"] = letterTime.ReplaceAll(decompress(s.t, name, data), []byte("$1"))
		}
	}

	for name, server := range s.servers {
		results.add(name+"/", server.results(s.t))
	}

	return results
}

func decompress(t *testing.T, name string, data []byte) []byte {
	t.Helper()
	if compress.OfPath(name) == compress.None {
		return data
	}

	reader, err := compress.NewReader(compress.OfPath(name), bytes.NewReader(data), 64<<20)
	must(t, err)
	defer reader.Close()

	plain, err := io.ReadAll(reader)
	must(t, err)
	return plain
}

// checkRecords counts the records in all outputs, so that a wrong result can't be recorded.
func (s *site) checkRecords(results fixture) {
	counts := map[string]int{}
	for name, data := range results {
		for _, match := range regexp.MustCompile(`note-(\d+)\.`).FindAllSubmatch(decompress(s.t, name, data), -1) {
			counts[string(match[1])]++
		}
	}

	var wrong []string
	for id := 1; id <= allRecords; id++ {
		want := max(s.copies, 1)
		if id > distinctKeys && strings.Contains(s.route, "deduplication") {
			want = 0
		}

		if got := counts[strconv.Itoa(id)]; got != want {
			wrong = append(wrong, fmt.Sprintf("%d (%d times)", id, got))
		}
	}

	if wrong != nil {
		s.t.Fatalf("the outputs lack or repeat these records: %s", strings.Join(wrong, ", "))
	}
}

func compareResults(t *testing.T, got, want fixture) {
	t.Helper()
	gotNames, wantNames := slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))
	if !slices.Equal(gotNames, wantNames) {
		t.Fatalf("the outputs are\n%q\nbut without the upgrade\n%q", gotNames, wantNames)
	}

	for _, name := range wantNames {
		if !letterEntry.Match(want[name]) {
			got[name] = letterEntry.ReplaceAll(got[name], nil)
		}

		// The versions of a compressor make other bytes of the same content.
		if now, before := decompress(t, name, got[name]), decompress(t, name, want[name]); !bytes.Equal(now, before) {
			t.Errorf("%s is\n%s\nbut without the upgrade\n%s", name, now, before)
		}
	}
}

// escapeLaterLetters makes the output of %q that of the first recordings, whose Go knew fewer letters. Random ids have some.
func escapeLaterLetters(quoted []byte) (text []byte) {
	for len(quoted) > 0 {
		letter, size := utf8.DecodeRune(quoted)
		if strconv.IsPrint(letter) && !unicode15.IsPrint(letter) {
			text = append(text, strings.Trim(strconv.QuoteRuneToASCII(letter), "'")...)
		} else {
			text = append(text, quoted[:size]...)
		}

		quoted = quoted[size:]
	}

	return text
}
