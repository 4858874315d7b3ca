package httpbulk

import (
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/dial/httpclient"
)

func FuzzALinkStaysAtItsOrigin(f *testing.F) {
	for _, seed := range []string{`</v1/a?key=s&p={}>; rel="next"`, `<//h@other/>;rel=next`, `<https://H:443//other>; a="\""; rel=next`, `<?x=%>;rel=next`} {
		f.Add(seed)
	}

	base, _ := url.Parse("https://h/v1?key=s")
	f.Fuzz(func(t *testing.T, header string) {
		l := newLinks(base, "/a")

		cursor, err := l.cursorOf(base, nextLink([]string{header}), nil)
		if err != nil {
			return
		}

		next, err := url.Parse(l.address(cursor))
		if err != nil || !httpclient.IsSameOrigin(next, base) || strings.ContainsFunc(cursor, func(c rune) bool { return c <= ' ' || c > '~' }) {
			t.Errorf("%q leads to %v: %v", cursor, next, err)
		}
	})
}

func FuzzAStreamInventsNothing(f *testing.F) {
	f.Add("id: 1\r\ndata: a\ndata\n\n: c\n", true)
	f.Add("{}\n\n 1", false)
	f.Fuzz(func(t *testing.T, text string, isEvents bool) {
		s, size := newStream(io.NopCloser(strings.NewReader(text)), isEvents), 0
		for next, err := s.next(); err == nil; next, err = s.next() {
			if size += len(next.payload); size > len(text) {
				t.Fatalf("%d bytes of records", size)
			}
		}
	})
}
