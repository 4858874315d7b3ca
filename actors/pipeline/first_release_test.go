package pipeline

import (
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/postgrescdc"
	"github.com/mqbridge/mqb/route"
)

// changeTypes has only the input postgres_cdc, and an output that discards.
type changeTypes struct{ route.Types }

func (changeTypes) Endpoint(name string) (route.EndpointType, bool) {
	if name == "postgres_cdc" {
		return postgrescdc.Type().EndpointType, true
	}

	return route.EndpointType{
		Name: name, NewConfig: func() any { return new(struct{}) },
		Sink: func(any) route.SinkCapabilities { return route.SinkCapabilities{Discards: true} },
	}, true
}

// The first release has promised a part of changes. They now have more metadata, so the part has other bytes.
func TestAPartOfChangesThatTheFirstReleasePromisedIsFinished(t *testing.T) {
	decoded, err := route.DecodeRoute("r", `input: {postgres_cdc: {url: "postgres://h/d", publication: p}}`, changeTypes{})
	if err != nil {
		t.Fatal(err)
	}

	inBubble(t, func(t *testing.T, w *world) {
		decoded.Roll, decoded.ExitOnEmpty = w.spec.Roll, true
		w.spec = decoded
		promise(t, w, everything)

		reader, changed := reads(10, 10, 10), batch(10, 30)
		changed.SetPayload(3, []byte("x"))
		reader.steps = append(reader.steps, gives(changed))
		if _, err := w.claim(part).run(t.Context(), reader); err != nil {
			t.Fatalf("%s: %v", connectors.Classify(err), err)
		}

		w.at(30)
	})
}
