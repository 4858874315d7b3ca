package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// buggyDLQ panics when it is read. If its url is "scans", it can still be counted.
type buggyDLQ struct {
	connectors.OpenFunc
	letter.Store
	url string
}

func (buggyDLQ) LetterPlace() (string, error) { return "buggy", nil }

func (buggyDLQ) ReadLetters(context.Context, func(*letter.Letter) error) error {
	panic("the payload is top secret")
}

func (d buggyDLQ) ScanLetters(ctx context.Context, visit func(*letter.Letter) error) error {
	if d.url != "scans" {
		return d.ReadLetters(ctx, visit)
	}

	return visit(&letter.Letter{ID: "1", Metadata: map[string]string{letter.MetaRoute: "scans"}})
}

func TestAPanicOfADLQIsAnErrorOfItsRoute(t *testing.T) {
	t.Parallel()
	buggy := connectors.Type{
		EndpointType: route.EndpointType{Name: "buggy", NewConfig: func() any { return new(endpoint) },
			Sink: func(any) route.SinkCapabilities { return route.SinkCapabilities{Durable: true, Locality: route.Shared} }},
		NewSink: func(config any, _ connectors.Site) (connectors.Sink, error) {
			return buggyDLQ{url: config.(*endpoint).URL}, nil
		},
	}
	f := newFixture(t, func(c *api.Config) {
		c.Catalog = catalog.New(catalog.Config{
			Coordinator: c.Coordinator, Keys: c.Keys, Cluster: "mqb", Registry: registry().With([]connectors.Type{buggy}, middleware.Types()),
			OpenStore: func(context.Context, *route.Spec) (checkpoint.Store, func() error, error) {
				return memory.New(), func() error { return nil }, nil
			},
		})
	})
	for _, name := range []string{"panics", "scans"} {
		f.apply(t, "routes: {"+name+": {input: {sys: {}}, output: {sys: {}, middlewares: [{dlq: {endpoint: {buggy: {url: "+name+"}}}}]}}}", "")
	}

	var waiting api.WaitingLetters
	testkit.Eventually(t, time.Minute, func() (err error) {
		if waiting, err = f.WaitingLetters(t.Context()); err == nil && len(waiting.Routes) != 2 {
			return fmt.Errorf("not both routes are counted: %+v", waiting)
		}

		return err
	})

	const want = "internal error: see the log of node n1"
	if got := waiting.Routes["panics"]; got.Error != want {
		t.Errorf("the route that panics: %+v", got)
	}

	if got := waiting.Routes["scans"]; len(got.DLQs) != 1 || got.DLQs[0].Letters != 1 {
		t.Errorf("the other route: %+v", got)
	}

	if _, err := f.DLQ("panics").List(t.Context(), dlq.ListRequest{}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a call that panics: %v", err)
	}
}
