package changes_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/lease/kv"
)

func TestTheSplitOfAThousandTablesFitsTheCoordinator(t *testing.T) {
	for _, keyBytes := range []int{1, 1000} {
		tables := make([]changes.SplitTable, 1000)
		for i := range tables {
			tables[i] = changes.SplitTable{Name: fmt.Sprintf("public.t%d", i), Rows: float64(changes.MinSplitRows + i), Sample: func(_ float64, add func([]string)) error {
				add([]string{strings.Repeat(`"`, keyBytes)})
				return nil
			}}
		}

		split := changes.Split{Name: "64 ranges", Count: 64}
		partitions, err := split.Divide(tables)
		if err != nil {
			t.Fatal(err)
		}

		if stored, _ := json.Marshal(partitions); len(stored) > kv.MaxTxnBytes*2/3 {
			t.Errorf("keys of %d bytes: the split has %d bytes", keyBytes, len(stored))
		}

		readers := map[string]int{}
		var share changes.Share
		for _, partition := range partitions {
			if share, err = split.ShareOf(partition); err != nil {
				t.Fatal(err)
			}

			for _, table := range tables {
				if share.Reads(table.Name) && !share.IsSplit(table.Name) {
					readers[table.Name]++
				}
			}
		}

		if !share.IsSplit("public.t999") {
			t.Errorf("keys of %d bytes: the largest table is not split", keyBytes)
		}

		for _, table := range tables {
			if !share.IsSplit(table.Name) && readers[table.Name] != 1 {
				t.Fatalf("%d partitions read %s", readers[table.Name], table.Name)
			}
		}
	}
}
