//go:build servers

package mongodb_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// rowWithMicroseconds has a time like that of PostgreSQL's now().
func rowWithMicroseconds(column string) *message.Batch {
	batch := batchOf(fmt.Sprintf(`{"id":1,%q:"2026-01-02 23:59:59.999999+00"}`, column))
	batch.DescribeAll(&message.Table{System: message.SystemPostgres, Name: "t", Columns: []message.Column{{Name: column, Type: message.TypeInstant, Scale: 6}}})

	return batch
}

func TestMicrosecondsAreCutExceptInKeys(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		expectRefusal := func(out *target, column string) {
			t.Helper()
			if refusals := out.write(rowWithMicroseconds(column)); !strings.Contains(fmt.Sprint(refusals), "rounding a key") {
				t.Errorf("%s: refusals %q", column, refusals)
			}
		}

		for keys, column := range map[string]string{"": "_id", "id_field: at": "at", "key: [id, at]": "at"} {
			expectRefusal(newTarget(t, inTransactions, "format: raw, "+keys), column)
		}

		out := newTarget(t, inTransactions, "format: raw, key: id")
		_, err := out.coll.Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: document("slot", 1), Options: options.Index().SetUnique(true)})
		must(t, err)

		var rounded []string
		claim := newClaim(connectors.LegOut)
		claim.Epoch, claim.Rounded = 2, func(column string) { rounded = append(rounded, column) }
		out.writer = openWriter(t, out.sink, claim)

		expectRefusal(out, "slot")
		out.mustWrite(rowWithMicroseconds("at"))
		out.expect(`{"at":{"$date":"2026-01-02T23:59:59.999Z"}}`, "_id", "id")
		if !slices.Equal(rounded, []string{"at"}) {
			t.Errorf("reported %q", rounded)
		}
	})
}
