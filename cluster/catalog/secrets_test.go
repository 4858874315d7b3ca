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
