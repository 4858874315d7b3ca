package clickhouse

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
)

func TestACursorOfAnotherTypeIsRefused(t *testing.T) {
	t.Parallel()
	for _, typ := range []string{
		"Bool", "Int128", "UInt256", "Decimal(12, 2)", "Float64", "LowCardinality(String)", "FixedString(4)", "Enum8('a' = 1)", "UUID", "IPv4", "Nullable(Int64)",
	} {
		if _, err := newCursor("c", typ); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(fmt.Sprint(err), "has the type "+typ) {
			t.Errorf("%s: %v", typ, err)
		}
	}
}
