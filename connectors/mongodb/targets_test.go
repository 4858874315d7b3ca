//go:build servers

package mongodb_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func TestATemplateNamesTheCollections(t *testing.T) {
	inBothModes(t, func(t *testing.T, inTransactions bool) {
		server := harness.Mongo(t)
		db, url := server.NewDatabase(t), "mongodb://"+server.Addr+"/?directConnection=true"
		if inTransactions {
			url = server.URL("")
		}

		sink := runs.Sink(t, fmt.Sprintf(`mongodb: {url: %q, database: %s, collection: "${metadata:to}", format: raw, key: auto}`, url, db.Name()))
		claim := newClaim(connectors.LegOut)
		a := &target{t: t, coll: db.Collection("a"), sink: sink, writer: openWriter(t, sink, claim)}
		b := &target{t: t, coll: db.Collection("b")}
		addUnique(t, b.coll)

		batch := message.NewBatch()
		add := func(name string, op message.Op, payload string) {
			batch.Append([]byte(payload), int64(batch.Len()), int64(batch.Len()+1))
			batch.AddText("to", name)
			batch.Describe(&message.Table{Name: name, Columns: []message.Column{{Name: name}}, Key: []int{0}}, op)
		}

		add("a", message.OpInsert, `{"a":1}`)
		add("b", message.OpInsert, `{"b":1,"taken":1}`)
		add("mqb_checkpoints", message.OpInsert, `{}`)
		add("system.views", message.OpInsert, `{}`)
		add("a", message.OpInsert, `{"a":2}`)
		add("b", message.OpTruncate, `{}`)
		add("b", message.OpInsert, `{"b":2}`)
		add("a", message.OpDelete, `{"a":1}`)
		if refusals := a.write(batch); len(refusals) != 3 || !strings.Contains(fmt.Sprint(refusals), "reserved") {
			t.Errorf("refused %q", refusals)
		}

		if inTransactions {
			batch.Clear()
			add("a", message.OpTruncate, `{}`)
			add("b", message.OpTruncate, `{}`)
			txn, record := a.writer.(connectors.TxWriter).Begin(), storedRecord(t, sink, claim.Key)
			must(t, txn.Add(batch, 0, batch.Len()))

			claim.Epoch++
			openWriter(t, sink, claim)

			record.Version++
			if err := txn.Commit(t.Context(), connectors.Swap{Key: claim.Key, Expected: record.Version - 1, Record: record}); !errors.Is(err, checkpoint.ErrFenced) {
				t.Errorf("a stale owner: %v", err)
			}
		}

		a.expect(`{"a":2}`, "_id")
		b.expect(`{"b":2}`, "_id")
	})
}
