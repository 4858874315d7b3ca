package parts

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Stored parts have this hash. If a new setting changed it, their replay would be written again.
func TestTheHashOfTextPartsNeverChanges(t *testing.T) {
	t.Parallel()
	config := format.Config{Format: "csv", CSV: &format.CSVConfig{}, Compression: "gzip", Schema: &format.SchemaConfig{}}
	hash := newContentHash(connectors.Claim{Spec: &route.Spec{}}, config)
	hash.startPart()
	if got := hash.sum(); got != "sha256:7b0482f2903eb6ccfebcd201ad85cf02584d29bfb7f1c962ae9d6899aecae70f" {
		t.Errorf("%s is the hash of %s", got, hash.prologue)
	}
}

func TestAvroBranchesAreNotHashed(t *testing.T) {
	t.Parallel()
	batch := message.NewBatch()
	batch.Append([]byte("7"), 0, 0)
	sum := func() string {
		hash := newContentHash(connectors.Claim{Spec: &route.Spec{}}, format.Config{Format: "json"})
		hash.addMessages(batch, 0, 1)

		return hash.sum()
	}

	before := sum()
	if batch.AddText("mqb.src.avro.branch", "long"); sum() != before {
		t.Error("the hash has changed")
	}
}

// Parts of 0.3.0 have the first hash, and those of 0.2.0 the second.
func TestTheHashesOfSourceMetadataNeverChange(t *testing.T) {
	t.Parallel()
	batch := message.NewBatch()
	batch.Append([]byte("7"), 0, 0)
	batch.AddText("mqb.src.topic", "t")
	batch.AddText("mqb.src.kafka_topic", "t")

	want := []string{
		"sha256:6694c8aaadecb94cf402622a79d29bdf5592e8013436a13d774a903116e4b59b",
		"sha256:33e3d81f8911c4935df9cb33bce2d28ef4e110ce6a9f3700a252049b276509d5",
	}
	for needsPlain, count := range map[bool]int{false: 1, true: 2} {
		hash := newContentHash(connectors.Claim{Spec: &route.Spec{}}, format.Config{Format: "json"})
		hash.needsPlain = needsPlain
		if hash.addMessages(batch, 0, 1); !slices.Equal(hash.sums(), want[:count]) {
			t.Errorf("the hashes are %q", hash.sums())
		}
	}
}
