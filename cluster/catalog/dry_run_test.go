package catalog

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// unconfirmedStore can list its records, but can't prove that they are current.
type unconfirmedStore struct {
	checkpoint.Store
	refusal error
}

func (s unconfirmedStore) List(ctx context.Context, prefix string) ([]checkpoint.Entry, error) {
	if !staleread.IsAllowed(ctx) {
		return nil, s.refusal
	}

	return s.Store.List(ctx, prefix)
}

type seekingSource struct{ connectors.Source }

func (seekingSource) Close() error { return nil }

func (seekingSource) Seek(context.Context, connectors.Partition, string) (message.Position, error) {
	return message.Position{Sort: message.SortKey(5)}, nil
}

// newSeekingFixture has the route r with the claimed partition p0, whose input takes any position as 5.
func newSeekingFixture(t *testing.T) *fixture {
	t.Helper()
	fixture := newFixture(t)
	fixture.cfg.Registry = connectors.NewRegistry([]connectors.Type{{
		EndpointType: route.EndpointType{
			Name: "plain", NewConfig: func() any { return new(endpoint) },
			Source: func(any) route.SourceCapabilities {
				return route.SourceCapabilities{StableIdentity: true, Resume: route.ResumeAtPosition, Locality: route.Shared, Timed: true}
			},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Locality: route.Shared, Why: "plain repeats"}
			},
		},
		NewSource: func(any, connectors.Site) (connectors.Source, error) { return seekingSource{}, nil },
		NewSink:   func(any, connectors.Site) (connectors.Sink, error) { return nil, errors.ErrUnsupported },
	}}, nil)
	fixture.applyFile(t, routeSpec(plainA, plainB), ApplyOptions{})
	fixture.createClaim(t, fixture.readRoute(t, "r"), "p0", 1)
	putKey(t, fixture.c, fixture.keys.Partition("r", "p0"), string(lease.Encode(lease.Partition{ID: "p0"})))

	return fixture
}

func TestOnlyADryRunAcceptsTheRecordsOfAReadOnlyServer(t *testing.T) {
	t.Parallel()
	fixture := newSeekingFixture(t)
	commands := map[string]func(isDryRun bool) error{
		"set": func(isDryRun bool) error {
			_, _, err := fixture.SetPosition(t.Context(), "r", "p0", "5", isDryRun)
			return err
		},
		"reset": func(isDryRun bool) error {
			_, _, err := fixture.ResetToTime(t.Context(), "r", "2020-03-03", isDryRun)
			return err
		},
		"adopt": func(isDryRun bool) error {
			_, err := fixture.Adopt(t.Context(), "r", AdoptOptions{DryRun: isDryRun})
			return err
		},
	}

	store, timeout := fixture.store, errors.New("no replica has answered")
	readOnly := cause.Mark(errors.New("not the primary"), cause.Cause{Kind: cause.ReadOnly})
	for name, run := range commands {
		fixture.store = unconfirmedStore{store, timeout}
		if err := run(true); !errors.Is(err, timeout) {
			t.Errorf("a dry %s on a deposed primary: %v", name, err)
		}

		fixture.store = unconfirmedStore{store, cause.Mark(errors.New("permission denied"), cause.Cause{Kind: cause.Permission})}
		if err := run(true); err != nil {
			t.Errorf("a dry %s of a user who may only read: %v", name, err)
		}

		fixture.store = unconfirmedStore{store, readOnly}
		if err := run(true); err != nil {
			t.Errorf("a dry %s on a replica: %v", name, err)
		}
	}

	// A set needs no current list, since its swap checks the record.
	for _, name := range []string{"reset", "adopt"} {
		if err := commands[name](false); !errors.Is(err, readOnly) {
			t.Errorf("%s on a replica: %v", name, err)
		}
	}
}
