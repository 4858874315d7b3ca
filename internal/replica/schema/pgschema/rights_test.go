package pgschema

import "testing"

func TestMaintainIsComparedOnlyIfBothVersionsKnowIt(t *testing.T) {
	t.Parallel()
	plain := &Object{Kind: KindTable, Properties: map[string]string{"rights": "SELECT TO OWNER"}}
	maintained := &Object{Kind: KindTable, Properties: map[string]string{"rights": "MAINTAIN TO OWNER, SELECT TO OWNER"}}

	for sourceVersion, want := range map[int]bool{16: true, 17: false} {
		c := &Comparison{Source: &Inventory{Version: sourceVersion}, Target: &Inventory{Version: 18}}
		if got := c.hasSameRights(plain, maintained); got != want {
			t.Errorf("from version %d, the rights are the same: %t, want %t", sourceVersion, got, want)
		}
	}
}
