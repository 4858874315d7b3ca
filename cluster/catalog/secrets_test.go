package catalog

import "testing"

func TestThePasswordOfAStoreMayBecomeAReference(t *testing.T) {
	t.Setenv("MQB_TEST_PASSWORD", "x")
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB, "checkpoint_store: postgres://app:old@h/db"), ApplyOptions{})
	res := fixture.applyFile(t, routeSpec(plainA, plainB, `checkpoint_store: "postgres://app:${secret:env:MQB_TEST_PASSWORD}@h/db"`), ApplyOptions{})
	if res.Outcome != Changed || res.Err != nil {
		t.Errorf("got %+v", res)
	}
}

// Regression: everything up to the last @ was taken for the password, and so was the host.
func TestAnotherStoreIsNoticedWhateverItsURLContains(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		before, after string
		isRefused     bool
	}{
		{"app:pw@old/db?application_name=mqb@eu", "app:pw@new/db?application_name=mqb@eu", true},
		{"app:pw@h/one@eu", "app:pw@h/two@eu", true},
		{"app:p@ss@h/db", "app:other@h/db", false},
		{"h/db?password=old", "h/db?password=new", false},
	} {
		fixture := newFixture(t)
		fixture.applyFile(t, routeSpec(plainA, plainB, "checkpoint_store: postgres://"+tc.before), ApplyOptions{})
		res := fixture.applyFile(t, routeSpec(plainA, plainB, "checkpoint_store: postgres://"+tc.after), ApplyOptions{})
		if isRefused := res.Err != nil; isRefused != tc.isRefused {
			t.Errorf("from %s to %s: %+v", tc.before, tc.after, res)
		}
	}
}
