package etcd

import (
	"testing"

	"github.com/mqbridge/mqb/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }
