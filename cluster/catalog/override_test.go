package catalog

import (
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

func TestRunsAcceptAChosenPositionAfterARestore(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ partition, command, want string }{
		{"p0", "set", message.SortKey(5)}, {"p0", "reset", ""}, {"lost", "set", message.SortKey(5)}, {"lost", "reset", ""},
	} {
		fixture := newSeekingFixture(t)
		uid := fixture.readRoute(t, "r").UID
		putKey(t, fixture.c, fixture.keys.Partition("r", test.partition), string(lease.Encode(lease.Partition{ID: test.partition})))
		putKey(t, fixture.c, fixture.keys.Claimed(uid, test.partition, "out"), string(lease.Encode(lease.Claimed{Store: fixture.store.Identity(), Version: 50})))

		_, err := fixture.claimNext(t, fixture.store, test.partition)
		if !errors.Is(err, checkpoint.ErrRegressed) {
			t.Fatalf("%v: the first claim: %v", test, err)
		}

		if test.command == "set" {
			_, _, err = fixture.SetPosition(t.Context(), "r", test.partition, "5", false)
		} else {
			_, err = fixture.Reset(t.Context(), "r", test.partition)
		}

		claimed, claimErr := fixture.claimNext(t, fixture.store, test.partition)
		if err != nil || claimErr != nil || claimed.Record.Position.Sort != test.want {
			t.Errorf("%v: %v, then %v at %q", test, err, claimErr, claimed.Record.Position.Sort)
		}
	}
}
