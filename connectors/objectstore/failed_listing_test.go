//go:build servers

package objectstore

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

func testMissingMount(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	r := newInputRig(t, p.input("format: raw,"))
	r.expect("") // the folder may come later

	// With so many, the position has only a summary of the old ones.
	check(t, os.MkdirAll(p.path, 0o700))
	for n := range maxRecent + 10 {
		name := fmt.Sprintf("%s/%04d", p.path, n)
		check(t, errors.Join(os.WriteFile(name, []byte("row\n"), 0o600), os.Chtimes(name, time.Time{}, time.Unix(1e9+int64(n), 0))))
	}

	r.expect(strings.TrimSpace(strings.Repeat("row ", maxRecent+10)))

	check(t, os.Rename(p.path, p.path+".away"))
	r.expectError(connectors.ClassRetryable, "the folder no longer exists")

	check(t, os.Mkdir(p.path, 0o700))
	r.expect("")

	check(t, errors.Join(os.Remove(p.path), os.Rename(p.path+".away", p.path)))
	p.write("new", "new\n")
	r.expect("new")
}

func testMountLostInAListing(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	for _, name := range []string{"a", "b", "c"} {
		p.write(name, "row")
	}

	page, err := p.listPage(t.Context(), p.prefix, "", 2)
	check(t, errors.Join(err, os.Rename(p.path, p.path+".away"), os.Mkdir(p.path, 0o700)))
	_, err = p.listPage(t.Context(), p.prefix, page.Next, 2)
	expectClass(t, err, connectors.ClassConnection, "unmounted during the listing")
}

// testCutListing gives well-framed answers that lack their end, as a proxy may.
func testCutListing(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	p.write("a", "row")
	p.write("b", "row")
	for _, before := range []string{"", "some/where/b"} {
		cutting := p.through(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			answer := httptest.NewRecorder()
			r.Header.Del("Accept-Encoding")
			store.ServeHTTP(answer, r)
			body, _, _ := strings.Cut(answer.Body.String(), before)
			w.Header().Set("Content-Type", answer.Header().Get("Content-Type"))
			_, _ = w.Write([]byte(body))
		})
		if page, err := cutting.store.List(t.Context(), blob.Query{Prefix: p.prefix, Limit: blob.PageSize}); err == nil {
			t.Errorf("cut before %q: %+v", before, page)
		}
	}
}
