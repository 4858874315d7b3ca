package catalog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"reflect"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/lease"
)

func TestRouteKeepsTheFormatThatItWasCreatedWith(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	stored := fixture.readRoute(t, "r")
	if stored.Format != 1 || stored.IDFormat != 1 {
		t.Fatalf("a new route has format %d and id format %d", stored.Format, stored.IDFormat)
	}

	// The first release stored no versions, and drops them when it changes a route.
	stored.Format, stored.IDFormat = 0, 0
	putKey(t, fixture.c, fixture.keys.Route("r"), string(lease.Encode(stored)))
	if res := fixture.applyFile(t, routeSpec(plainA, plainB, "batch_size: 7"), ApplyOptions{}); res.Outcome != Changed {
		t.Fatalf("change: %+v", res)
	}

	if changed := fixture.readRoute(t, "r"); changed.Format != 0 || changed.IDFormat != 0 {
		t.Errorf("the change set format %d and id format %d", changed.Format, changed.IDFormat)
	}
}

// orders returns the commands that change route r or its records.
func (f *fixture) orders(t *testing.T) map[string]func() error {
	apply := func(position Position) func() error {
		return func() error {
			return f.applyFile(t, routeSpec(plainA, plainB, "batch_size: 7"), ApplyOptions{Position: position}).Err
		}
	}

	return map[string]func() error{
		"apply":           apply(PositionKeep),
		"delete":          func() error { return f.Delete(t.Context(), "r") },
		"pause":           func() error { return f.Pause(t.Context(), "r") },
		"resume":          func() error { return f.Resume(t.Context(), "r") },
		"apply earliest":  apply(PositionEarliest),
		"reset":           func() error { _, err := f.Reset(t.Context(), "r", ""); return err },
		"reset partition": func() error { _, err := f.Reset(t.Context(), "r", "p0"); return err },
		"adopt":           func() error { _, err := f.Adopt(t.Context(), "r", AdoptOptions{}); return err },
		"remove":          func() error { return f.RemoveCheckpoints(t.Context(), "r") },
	}
}

// wantRefused checks that an order fails with the message, and leaves all keys unchanged.
func (f *fixture) wantRefused(t *testing.T, name, message string) {
	t.Helper()
	before, _, _ := f.c.List(t.Context(), f.keys.Prefix())
	if err := f.orders(t)[name](); !errors.As(err, new(*stateformat.TooNewError)) || !strings.Contains(err.Error(), message) {
		t.Errorf("%s: got %v, want %q", name, err, message)
	}

	if after, _, _ := f.c.List(t.Context(), f.keys.Prefix()); !reflect.DeepEqual(before, after) {
		t.Errorf("%s changed the state", name)
	}
}

func TestRouteOfANewerFormatIsNeitherChangedNorDeleted(t *testing.T) {
	t.Parallel()
	for stored, message := range map[string]string{
		`{"format":9,"uid":"u","spec":"input: {plain: {}}\noutput: {plain: {}}"}`:    "route r has format version 9, but this program reads only up to version 1 (upgrade mqb",
		`{"spec":{"input":"plain"},"older":[{"spec":"x"}],"format":3}`:               "route r has format version 3",
		`{"id_format":2,"uid":"u","spec":"input: {plain: {}}\noutput: {plain: {}}"}`: "the message id scheme of route r has format version 2",
	} {
		fixture := newFixture(t)
		putKey(t, fixture.c, fixture.keys.Route("r"), stored)
		for name := range fixture.orders(t) {
			fixture.wantRefused(t, name, message)
		}

		entries, err := fixture.List(t.Context())
		if err != nil || len(entries) != 1 {
			t.Fatalf("list: %v, %v", entries, err)
		}

		if _, err := fixture.Probe(t.Context(), entries[0]); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("probe: %v", err)
		}
	}
}

func TestRecordOfANewerFormatIsNeitherResetNorRemoved(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	const body = `{"v":2,"epoch":"of another type"`
	record := fmt.Sprintf(`%s,"crc":"crc32c:%08x"}`, body, crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli)))
	putKey(t, fixture.c, fixture.keys.Checkpoints()+fixture.recordKey(fixture.readRoute(t, "r").UID, "p0"), record)

	for _, name := range []string{"apply earliest", "reset", "reset partition", "adopt", "remove"} {
		fixture.wantRefused(t, name, "partition p0 in coordinator: checkpoint: record belongs to another release: it has format version 2")
	}

	if list, _, err := fixture.Checkpoints(t.Context(), "r"); err != nil || len(list) != 1 || list[0].Err == nil {
		t.Errorf("the record is not shown with its error: %+v, %v", list, err)
	}
}

func TestNoRouteIsAppliedToAClusterOfANewerFormat(t *testing.T) {
	t.Parallel()
	fixture := newFixture(t)
	putKey(t, fixture.c, fixture.keys.Format(), "2")
	fixture.wantRefused(t, "apply", "the cluster's state in the coordinator has format version 2")
}
