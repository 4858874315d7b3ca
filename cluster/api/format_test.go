package api_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
)

func TestRouteOfANewerFormatIsListedWithItsError(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.put(t, f.keys.Route("next"), []byte(`{"format":9,"uid":"u","spec":"input: {sys: {url: a}}\noutput: {sys: {url: b}}"}`))

	_, body := f.get(t, "/v1/routes/next", "n1.example")
	if !strings.Contains(body, "route next has format version 9") || strings.Contains(body, "url: a") {
		t.Errorf("got %s", body)
	}

	if err := f.Delete(t.Context(), "next"); code(err) != api.CodeRefused {
		t.Errorf("delete: %v", err)
	}
}
