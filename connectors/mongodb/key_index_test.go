//go:build servers

package mongodb_test

import (
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors"
)

func TestADroppedCollectionGetsTheIndexOfItsKeyAgain(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		for _, keys := range []string{"key: k", "key: k, version: n"} {
			o := newTarget(t, inTransactions, "format: raw, "+keys)
			o.mustWrite(batchOf(`{"k":1,"n":1}`))
			must(t, o.coll.Drop(t.Context()))

			o.mustWrite(batchOf(`{"k":1,"n":2}`, `{"k":1,"n":3}`))
			o.expect(`{"k":1,"n":3}`, "_id")
			if _, err := o.coll.InsertOne(t.Context(), bson.M{"k": 1}); err == nil {
				t.Errorf("%s: the collection takes a second document with the key", keys)
			}
		}
	})
}

func TestAnOutputStopsIfTheIndexOfItsKeyCannotReturn(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		o := newTarget(t, inTransactions, "format: raw, key: k")
		must(t, o.coll.Drop(t.Context()))
		_, err := o.coll.InsertMany(t.Context(), []bson.M{{"k": 1}, {"k": 1}})
		must(t, err)

		batch := batchOf(`{"k":2}`)
		if writer, ok := o.writer.(connectors.TxWriter); ok {
			txn := writer.Begin()
			must(t, txn.Add(batch, 0, 1))
			err = txn.Commit(t.Context(), connectors.Swap{})
		} else {
			err = o.writer.(connectors.PlainWriter).Write(t.Context(), batch, 0, 1)
		}

		if err == nil || connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "unique index of key") {
			t.Errorf("got %v", err)
		}

		o.expect(`{"k":1} {"k":1}`, "_id")
	})
}

func TestAnOutputContinuesWithoutTheRightToListIndexes(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		o := newTarget(t, inTransactions, "format: raw, key: k")
		admin, resource := o.coll.Database().Client().Database("admin"), bson.M{"db": o.coll.Database().Name(), "collection": "c"}

		var found struct{ Role string }
		must(t, admin.Collection("system.roles").FindOne(t.Context(), bson.M{"privileges.resource.db": resource["db"]}).Decode(&found))
		revoke := document("revokePrivilegesFromRole", found.Role, "privileges", bson.A{bson.M{"resource": resource, "actions": bson.A{"listIndexes"}}})
		must(t, admin.RunCommand(t.Context(), revoke).Err())

		o.mustWrite(batchOf(`{"k":1,"n":1}`, `{"k":1,"n":2}`))
		o.expect(`{"k":1,"n":2}`, "_id")
	})
}
