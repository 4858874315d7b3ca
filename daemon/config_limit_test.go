//go:build servers

package daemon

import (
	"strings"
	"testing"
)

func TestTheFileOfSettingsHasALimit(t *testing.T) {
	t.Parallel()
	full := "#" + strings.Repeat("x", maxConfigBytes-2) + "\n"
	if _, err := parseOptions(t, nil, full); err != nil {
		t.Errorf("at the limit: %v", err)
	}

	_, err := parseOptions(t, nil, full+"\n")
	if err == nil || !strings.HasPrefix(err.Error(), "--config: ") || !strings.HasSuffix(err.Error(), "mqbd.yaml: larger than the limit of 1 MiB") {
		t.Errorf("above the limit: %v", err)
	}
}
