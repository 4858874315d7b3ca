package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease"
)

func TestVersionsAreBoundedAndNameTheirAuthors(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for size := range MaxVersions + 5 {
		_, err := f.Apply(WithAuthor(t.Context(), "ann"), []byte(sized(size+1)), ApplyOptions{})
		noError(t, err)
	}

	_, err := f.Reset(t.Context(), "r0", "") // a new generation, but no new version
	noError(t, err)
	versions, err := f.Versions(t.Context(), "r0")
	noError(t, err)
	kept, _, _ := f.c.List(t.Context(), f.keys.Versions("r0"))
	last := versions[len(versions)-1]
	if len(versions) != MaxVersions || len(kept) > MaxVersions || versions[0].Generation != 6 || last.Generation != 15 || last.By != "ann" || last.At.IsZero() {
		t.Errorf("%d stored, versions %+v", len(kept), versions)
	}

	if _, err := f.Rollback(t.Context(), "r0", RollbackOptions{To: 5}); !errors.As(err, new(*Refusal)) {
		t.Errorf("rollback to a version that is gone: %v", err)
	}

	results, err := f.Rollback(t.Context(), "r0", RollbackOptions{To: 6})
	wantOutcomes(t, results, err, Changed)
	f.wantSizes(t, 6)
}

func TestRollbackChecksThePositionAndRestoresTheExactSpec(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.applyFile(t, routeSpec(plainA, plainB, `description: "${NOT_SET} $${x}\nsecond: line"`), ApplyOptions{})
	first := f.readRoute(t, "r")
	first.Change = lease.Change{} // as an older release has stored it
	putKey(t, f.c, f.keys.Route("r"), string(lease.Encode(first)))
	f.applyFile(t, routeSpec(plainB, plainB), ApplyOptions{Position: PositionEarliest})

	results, err := f.Rollback(t.Context(), "r", RollbackOptions{})
	wantOutcomes(t, results, err, Refused)
	results, err = f.Rollback(t.Context(), "r", RollbackOptions{Position: PositionKeep})
	wantOutcomes(t, results, err, Changed)
	if now := f.readRoute(t, "r"); now.Spec != first.Spec || now.Generation != 3 || now.Change.Note != "rollback to 1" {
		t.Errorf("%+v", now)
	}
}

func TestDryRunNamesAWeakerGuarantee(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.applyFile(t, routeSpec(plainA, partsA), ApplyOptions{})
	res := f.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{DryRun: true})
	if got := strings.Join(res.Weaker, ""); got != "the guarantee gets weaker: exactly-once becomes at-most-once" || len(res.Diff) != 2 {
		t.Errorf("%+v", res)
	}

	if res := f.applyFile(t, routeSpec(plainA, partsA, "batch_size: 3"), ApplyOptions{DryRun: true}); res.Weaker != nil {
		t.Errorf("%+v", res)
	}
}
