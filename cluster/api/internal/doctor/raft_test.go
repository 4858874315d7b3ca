package doctor

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
)

func TestOnlyAMajorityBlamesAMemberForItsState(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		digests         map[string]string
		verdict         wire.Verdict
		subject, detail string
	}{
		{map[string]string{"a": "1", "b": "1", "c": "1"}, wire.VerdictOK, "", "3 members have the same state"},
		{map[string]string{"a": "1", "b": "1", "c": ""}, wire.VerdictOK, "", "release): c"},
		{map[string]string{"a": "1", "b": "", "c": ""}, wire.VerdictOK, "", "nothing to compare"},
		{map[string]string{"a": "2", "b": "1", "c": "1"}, wire.VerdictFail, "a", "differs from that of b, c"},
		{map[string]string{"a": "1", "b": "2", "c": ""}, wire.VerdictFail, "", "none has a majority"},
		{map[string]string{"a": "1", "b": "2", "c": "3"}, wire.VerdictFail, "", "none has a majority"},
	} {
		got := stateChecks(test.digests)
		if len(got) != 1 || got[0].Verdict != test.verdict || got[0].Subject != test.subject || !strings.Contains(got[0].Detail, test.detail) {
			t.Errorf("%v: %+v", test.digests, got)
		}
	}

	if got := stateChecks(map[string]string{"a": "1"}); got != nil {
		t.Errorf("a sole member: %+v", got)
	}
}
