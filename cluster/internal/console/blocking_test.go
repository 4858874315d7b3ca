package console

import (
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestARouteSetsAsideOnlyALimitedNumberOfRecords(t *testing.T) {
	t.Parallel()
	f, letters := newFixture(t, 1), message.NewBatch()
	for n := range aside.MaxLetters {
		letters.Append(nil, 0, 1)
		letters.AddText(route.IDKey, strconv.Itoa(n))
	}

	store := aside.Store{Coordinator: f.coordinator, Keys: lease.NewKeys("mqb"), Route: "orders000"}
	for i, want := range []string{"no blocking record has the id", "the cluster keeps no more"} {
		if err := store.Write(t.Context(), letters, 0, aside.MaxLetters-1+i); err != nil {
			t.Fatal(err)
		}

		if page := f.ask("POST /routes/orders000/set-aside?id=0123456789ab", f.signIn(operateToken)).Body.String(); !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}
