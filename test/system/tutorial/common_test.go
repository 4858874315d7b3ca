//go:build servers

package tutorial

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// root is the directory of the project.
const root = "../../../"
