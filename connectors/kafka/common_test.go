package kafka

import (
	"testing"

	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

type option func(*Config, *route.Spec)
