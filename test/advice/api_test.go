//go:build servers

package advice

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// apiInput serves the ids 0 to 9 in pages of two, and returns the key of a route that reads them.
// mayAnswer can take over the request for a page.
func apiInput(t *testing.T, mayAnswer func(w http.ResponseWriter, first int) bool) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first, _ := strconv.Atoi(r.FormValue("after"))
		if mayAnswer(w, first) {
			return
		}

		next := strconv.Quote(strconv.Itoa(first + 2))
		if first == 8 {
			next = "null"
		}

		fmt.Fprintf(w, `{"data":[{"id":%d},{"id":%d}],"next":%s}`, first, first+1, next)
	}))
	t.Cleanup(server.Close)

	return fmt.Sprintf(`input: {http_bulk: {url: %q, read: {path: "/list?after={cursor}", items: /data, cursor: {response: /next}}}}`, server.URL)
}

func TestAPICursorExpired(t *testing.T) {
	t.Parallel()
	var isRenewed atomic.Bool
	l := newCluster(t)
	out := l.newTable()
	l.apply(out.output(), apiInput(t, func(w http.ResponseWriter, first int) bool {
		if first == 6 && !isRenewed.Load() {
			w.WriteHeader(http.StatusGone)
			return true
		}

		return false
	}))

	advised := take(t, remedy.CursorRefused, l.awaitAdvice("mqbctl checkpoint"))
	isRenewed.Store(true)
	l.follow(advised)
	advised.check(t, compare(numbers(0, 9), out.await(9)), tally{twice: 6})
}

func TestAPIThatRefusesItsFirstPageNeedsNoReset(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.writeRoute(l.newTable().output(), apiInput(t, func(w http.ResponseWriter, _ int) bool {
		w.WriteHeader(http.StatusNotFound)
		return true
	}))

	if said := l.fails("mqbctl run routes.yaml"); !strings.Contains(said, "check url and read") || strings.Contains(said, "reset") {
		t.Error(said)
	}
}

func TestAPIPagesLoop(t *testing.T) {
	t.Parallel()
	var isFixed atomic.Bool
	l := newCluster(t)
	out := l.newTable()
	l.apply(out.output(), apiInput(t, func(w http.ResponseWriter, first int) bool {
		if first != 4 || isFixed.Load() {
			return false
		}

		fmt.Fprint(w, `{"data":[{"id":4},{"id":5}],"next":"2"}`)
		return true
	}))

	advised := take(t, remedy.PagesLoop, l.awaitAdvice("mqbctl checkpoint"))
	isFixed.Store(true)
	l.follow(advised)
	advised.check(t, compare(numbers(0, 9), out.await(9)), tally{twice: 6})
}
