//go:build servers

package seeds

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// conflictProxy answers the first conditional PUT of each kind with 409, as S3 does if two requests overlap.
type conflictProxy struct {
	store http.Handler
	// storesFirst lets the PUT take effect before the answer, as if a repeat of it had won.
	storesFirst bool

	mu      sync.Mutex
	refused map[string]bool // by kind
}

func (p *conflictProxy) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	if !p.shouldRefuse(request) {
		p.store.ServeHTTP(w, request)
		return
	}

	if p.storesFirst {
		p.store.ServeHTTP(httptest.NewRecorder(), request)
	} else {
		_, _ = io.Copy(io.Discard, request.Body)
	}

	http.Error(w, "<Error><Code>ConditionalRequestConflict</Code></Error>", http.StatusConflict)
}

func (p *conflictProxy) shouldRefuse(request *http.Request) bool {
	var kind string
	switch path, isNew := request.URL.Path, request.Header.Get("If-None-Match") != ""; {
	case request.Method != http.MethodPut, strings.Contains(path, ".mqb-probe"):
		return false
	case request.Header.Get("If-Match") != "":
		kind = "changed record"
	case isNew && strings.Contains(path, "/_positions/"):
		kind = "new record"
	case isNew && strings.Contains(path, "/part-"):
		kind = "part"
	default:
		return false
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	isFirst := !p.refused[kind]
	p.refused[kind] = true

	return isFirst
}

func TestAConflictInS3NeitherLosesNorDoublesAPart(t *testing.T) {
	t.Parallel()
	for name, storesFirst := range map[string]bool{"without an effect": false, "with an effect": true} {
		t.Run(name, func(t *testing.T) {
			r := newPartsRoute(t, "parts-by-default.yaml")
			target, err := url.Parse(r.server.Endpoint)
			fleettest.Must(t, err)

			store := httputil.NewSingleHostReverseProxy(target)
			store.Transport = &http.Transport{DisableKeepAlives: true}
			proxy := &conflictProxy{store: store, storesFirst: storesFirst, refused: map[string]bool{}}
			front := httptest.NewServer(proxy)
			defer front.Close()

			r.env = []string{
				"BUCKET=" + harness.S3URL(front.URL, r.bucket),
				"MQB__PARTS_BY_DEFAULT__CHECKPOINT_STORE=" + harness.S3URL(front.URL, r.bucket+"/_positions"),
			}
			r.writeBodies("abcde")
			r.run()
			r.expectStored("records", "abcde", dateFolder+partName)

			proxy.mu.Lock()
			defer proxy.mu.Unlock()
			expect(t, "conflicts", fmt.Sprint(slices.Sorted(maps.Keys(proxy.refused))), "[changed record new record part]")
		})
	}
}
