package kafka

import (
	"testing"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/route"
)

func TestMain(m *testing.M) { testkit.Main(m) }

type option func(*Config, *route.Spec)
