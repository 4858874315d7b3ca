//go:build servers

package deploy

import (
	"strings"
	"testing"
	"time"
)

// The image is empty, so the programs must embed TLS roots and time zones.
func TestProgramsBringRootsAndTimeZones(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"./cmd/mqbd", "./cmd/mqbctl"} {
		out, err := runCommand(t, time.Minute, nil, "go", "list", "-deps", program)
		must(t, err)
		for _, pkg := range []string{"golang.org/x/crypto/x509roots/fallback", "time/tzdata"} {
			if !strings.Contains(out, pkg+"\n") {
				t.Errorf("%s does not include %s", program, pkg)
			}
		}
	}
}
