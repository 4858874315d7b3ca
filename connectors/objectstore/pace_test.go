//go:build servers

package objectstore

import (
	"cmp"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// nameLimit refuses a write within a second after a change of its name, which Google does and its emulator doesn't.
type nameLimit struct {
	sync.Mutex
	changed map[string]time.Time
	refused []string
}

func (l *nameLimit) serve(w http.ResponseWriter, r *http.Request, store http.Handler) {
	l.Lock()
	defer l.Unlock()

	_, key, _ := strings.Cut(r.URL.Path, "/o/")
	key = cmp.Or(key, r.URL.Query().Get("name"))
	isWrite := r.Method != http.MethodGet
	if isWrite && time.Since(l.changed[key]) < time.Second {
		l.refused = append(l.refused, key)
		refuse(w, r, http.StatusTooManyRequests, "")
		return
	}

	answer := httptest.NewRecorder()
	store.ServeHTTP(answer, r)
	if beginsSession := answer.Header().Get("Location") != ""; isWrite && !beginsSession && answer.Code < http.StatusMultipleChoices {
		l.changed[key] = time.Now()
	}

	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w)
}

func (l *nameLimit) expectAtMost(t *testing.T, refusals int) {
	t.Helper()
	l.Lock()
	defer l.Unlock()

	if len(l.refused) > refusals {
		t.Errorf("written too early: %q", l.refused)
	}

	l.refused = nil
}

func testOneWriteASecond(t *testing.T, store testStore) {
	limit := &nameLimit{changed: map[string]time.Time{}}
	p := store.newPrefix(t).through(limit.serve)
	r := p.partsRig("folders: [f], name_by: source_position")

	owner := r.open("a")
	in := r.promise(owner, `{"f":"a"}`)
	check(t, owner.Publish(t.Context(), in))
	limit.expectAtMost(t, 0)
	p.expectContent(`{"f":"a"}` + "\n")
	if receipt, err := p.Read(t.Context(), in.Name); err != nil || !strings.HasSuffix(string(receipt), `"complete":true}`+"\n") {
		t.Errorf("the receipt keeps its copies: %s, %v", receipt, err)
	}

	// Another node can't know of the first write. Its first retry comes late enough.
	p.write("shared", "first")
	p.at(p.url).write("shared", "second")
	limit.expectAtMost(t, 1)
}
