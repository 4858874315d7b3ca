package lease_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// largeCluster has too many histories for one call.
type largeCluster struct {
	lease.Coordinator
	keys lease.Keys
}

func (c largeCluster) List(ctx context.Context, prefix string) ([]lease.KV, int64, error) {
	if strings.HasPrefix(prefix, c.keys.AllHistories()) {
		return nil, 0, errors.New("too many histories")
	}

	return c.Coordinator.List(ctx, prefix)
}

func TestRouteKeepsTheDefaultsThatItLastRanWith(t *testing.T) {
	const (
		firstRoute  = `{"uid":"u","series":"s","generation":1,"spec":""}`
		secondRoute = `{"format":1,"id_format":1,"uid":"u","series":"s","generation":1,"spec":""}`
		firstMark   = `{"store":"coordinator","epoch":2,"version":5}`
		secondMark  = `{"store":"coordinator","epoch":2,"version":5,"series":"s"}`
		resetMark   = `{"store":"coordinator","epoch":3,"version":6}`
	)

	for name, test := range map[string]struct {
		route, mark string
		wantsFirst  bool
	}{
		"only ec8e20a":            {firstRoute, firstMark, true},
		"never ran":               {firstRoute, "", true},
		"93ac0d1 ran it":          {firstRoute, secondMark, false},
		"only 93ac0d1":            {secondRoute, secondMark, false},
		"93ac0d1 reset the route": {secondRoute, resetMark, false},
		"back to ec8e20a":         {secondRoute, firstMark, true},
	} {
		t.Run(name, func(t *testing.T) {
			coordinator, keys := memory.New(), lease.NewKeys("test")
			defer coordinator.Close()

			put := func(key, value string) {
				if value == "" {
					return
				}

				if _, err := coordinator.Txn(t.Context(), nil, []lease.Op{lease.Put(key, []byte(value))}); err != nil {
					t.Fatal(err)
				}
			}
			put(keys.Route("r"), test.route)
			put(keys.History("u", "a/b"), `[{"epoch":2}]`)
			put(keys.Claimed("u", "a/b", "out"), test.mark)

			for _, when := range []string{"at the first start", "after our own run"} {
				if err := keys.SettleDefaults(t.Context(), largeCluster{coordinator, keys}); err != nil {
					t.Fatal(err)
				}

				kv, _, err := coordinator.Get(t.Context(), keys.Route("r"))
				if err != nil {
					t.Fatal(err)
				}

				if stored, err := lease.Decode[lease.Route](kv.Value); err != nil || stored.HasFirstDefaults() != test.wantsFirst {
					t.Errorf("%s: %s, %v", when, kv.Value, err)
				}

				put(keys.Claimed("u", "a/b", "out"), secondMark)
			}
		})
	}
}
