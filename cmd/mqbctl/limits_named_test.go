package main

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/synccmd"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/route"
)

// Only the first bytes of such a file are read, so its size is unknown.
func TestAnOversizedFileIsReportedWithTheLimit(t *testing.T) {
	t.Parallel()
	r := mqbctl(t, strings.Repeat("#", 2*route.MaxFileBytes), "validate", "-")
	if r.code == 0 || !strings.Contains(r.err, "larger than the limit of 4 MiB") {
		t.Errorf("%+v", r)
	}
}

func TestVerifyNamesTheLimitOfDifferences(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	synccmd.WriteTableReport(&out, verify.TableReport{HasMore: true})
	if !strings.Contains(out.String(), "the limit is 16 MiB") {
		t.Error(out.String())
	}
}
