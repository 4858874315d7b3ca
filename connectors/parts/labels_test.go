package parts

import (
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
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
