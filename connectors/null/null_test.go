package null

import (
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/route"
)

func TestSink(t *testing.T) {
	sinktest.Run(t, sinktest.Harness{New: func(*testing.T) *sinktest.Subject {
		return &sinktest.Subject{Open: func(t *testing.T) connectors.Sink {
			sinktest.Declare(t, Type().DeclaredOutput(new(Config), connectors.LegOut))
			s, err := Type().NewSink(new(Config), connectors.Site{Spec: &route.Spec{}})
			if err != nil {
				t.Fatal(err)
			}

			return s
		}}
	}})
}
