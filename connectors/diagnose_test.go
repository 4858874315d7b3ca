package connectors_test

import (
	"errors"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/route"
)

func TestATypeThatPanicsAtAForeignErrorDiagnosesNothing(t *testing.T) {
	t.Parallel()
	registry := connectors.NewRegistry([]connectors.Type{{
		EndpointType: route.EndpointType{Name: "careless"},
		Diagnose:     func(err error) connectors.Cause { panic(err) },
	}}, nil)

	if got := registry.Diagnose(errors.New("foreign")); got.Kind != cause.Failing {
		t.Errorf("the cause is %+v", got)
	}
}
