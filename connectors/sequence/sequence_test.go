package sequence_test

import (
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// Regression (mq-bridge's bug 34): a position was continued in another input.
func TestAPositionInOtherInputsIsRefused(t *testing.T) {
	t.Parallel()
	spec, err := route.DecodeRoute("r", "input: {sequence: {endpoints: [{static: a}, {static: b}]}}\noutput: {static: x}\n", builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	if _, err := source.Identify(t.Context(), connectors.Partition{}, "file,static"); !errors.Is(err, checkpoint.ErrForeign) {
		t.Errorf("got %v", err)
	}
}
