package state_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTableOfANewerFormatIsRefused(t *testing.T) {
	harness.LocalCases(t, "memory|sled|sqlite")
	for kind, newURL := range stores(t) {
		harness.RunCase(t, kind, func(t *testing.T) {
			t.Parallel()
			url := newURL(t)
			newer := open(t, url)
			if err := newer.Save(t.Context(), map[string]state.Value{"mqb:format": {Data: []byte("1")}}, 0); err != nil {
				t.Fatal(err)
			}

			open(t, url)
			if err := newer.Save(t.Context(), map[string]state.Value{"mqb:format": {Data: []byte("2"), Version: 1}}, 0); err != nil {
				t.Fatal(err)
			}

			_, err := state.Open(t.Context(), url, state.Options{Table: "mqb_state \"x`"})
			if connectors.Classify(err) != connectors.ClassForeign || !strings.Contains(err.Error(), "has format version 2") {
				t.Errorf("got %v", err)
			}
		})
	}
}
