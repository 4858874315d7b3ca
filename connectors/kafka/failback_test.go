package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// visitLog reads a log such as "a1 _ B2". Each word is a key and a value, a capital means a transaction, and _ is a hole.
func visitLog(log string, visit func(recordTrace)) {
	for offset, word := range strings.Fields(log) {
		if plain := strings.ToLower(word); word != "_" {
			trace := traceOf(&kgo.Record{Offset: int64(offset), Key: []byte(plain[:1]), Value: []byte(plain[1:]), ProducerID: -1})
			trace.isTransactional = plain != word
			visit(trace)
		}
	}
}

func TestCopiesEndWhereTheRecordsProveIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		originals, copies, want string
		hasExpired, isCompacted bool
	}{
		"new records":               {originals: "a b c", copies: "A B _ C _ x y", want: "4"},
		"no new records":            {originals: "a b", copies: "a b", want: "2"},
		"a mirror with lag":         {originals: "a b c d", copies: "A B x", want: "2"},
		"a filter":                  {originals: "a b c d", copies: "B D x", want: "2"},
		"twins are counted":         {originals: "a a a", copies: "A A A a a", want: "3"},
		"twins after retention":     {originals: "_ a a", copies: "A A x", hasExpired: true, want: "can't be counted"},
		"expired originals":         {originals: "_ _ c", copies: "A B C x", hasExpired: true, want: "3"},
		"all originals expired":     {originals: "_ _", copies: "A B x", hasExpired: true, want: "none of its records"},
		"changed by a step":         {originals: "a b", copies: "A1 B1 x", want: "none of its records"},
		"a repeat in the middle":    {originals: "a b c", copies: "a b a b c x", want: "5"},
		"a repeat at the end":       {originals: "a b", copies: "a b b x", want: "offset 2 may be new"},
		"new before a copy":         {originals: "a b", copies: "A x B y", want: "lacks the record at offset 1"},
		"new before the first copy": {originals: "a", copies: "x A y", want: "lacks the record at offset 0"},
		"compacted originals":       {originals: "a _ c b2", copies: "A B1 C B2 x", isCompacted: true, want: "4"},
		"a compacted first one":     {originals: "_ b a2", copies: "A1 B A2 x", isCompacted: true, want: "3"},
		"a compacted last copy":     {originals: "a b1", copies: "A _ B2", isCompacted: true, want: "1"},
		"compacted under a lag":     {originals: "a _ b2", copies: "A B1 x", isCompacted: true, want: "offset 1 may be new"},
		"the same, not by a mirror": {originals: "a _ b2", copies: "A _ b3", isCompacted: true, want: "1"},
	} {
		aligned := newAlignment(!c.hasExpired, c.isCompacted)
		visitLog(c.originals, aligned.addOriginal)
		visitLog(c.copies, aligned.addCandidate)
		if end, err := aligned.end(0); err == nil && fmt.Sprint(end) != c.want || err != nil && (len(c.want) == 1 || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %d, %v, want %s", name, end, err, c.want)
		}
	}
}
