package capture

import "testing"

func TestStandbyNamesMatchAsInTheServer(t *testing.T) {
	for names, want := range map[string]standbyMatch{
		"": matchNone, `mqb, sync, "a*"`: matchNone, `"a""mqb sync"`: matchNone,
		"*": matchWildcard, `ANY 2(a,"*")`: matchWildcard, `FIRST 1 (*, "MQB Sync")`: matchName,
	} {
		if got := matchStandby(names, "mqb sync"); got != want {
			t.Errorf("%s: got %d, want %d", names, got, want)
		}
	}
}
