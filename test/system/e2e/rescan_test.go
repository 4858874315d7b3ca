//go:build servers

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: the second scan sees the update, so it never arrives as a change. The faster output skips the document.
func TestAFanoutLosesNoUpdateOfADocumentThatIsScannedAgain(t *testing.T) {
	t.Parallel()
	server, dir := harness.Mongo(t), t.TempDir()
	documents, fast := server.NewDatabase(t).Collection("c"), filepath.Join(dir, "fast")
	spec := fleettest.Write(t, dir, "r.yaml", fmt.Sprintf(`r:
  input: {mongodb: {url: %q, database: %s, collection: c, consume: capture_all}}
  output:
    fanout:
      - file: {path: %q, format: raw}
      - {"null": {}, middlewares: [filter: "len(text) > 0"]}
`, server.URL(""), documents.Database().Name(), fast))
	if _, err := documents.InsertMany(t.Context(), []bson.M{{"_id": 1, "text": "good"}, {"_id": 2, "text": 0}}); err != nil {
		t.Fatal(err)
	}

	run := func(isComplete bool, want string) {
		t.Helper()
		code, says := runCtl(t, "run", spec, "--data-dir", filepath.Join(dir, "state"))
		if got, _ := os.ReadFile(fast); (code == 0) != isComplete || !strings.Contains(string(got), want) {
			t.Fatalf("exit code %d and %q, want %q in it\n%s", code, got, want, says)
		}
	}

	run(false, `"text":0`)
	if _, err := documents.UpdateByID(t.Context(), 2, bson.M{"$set": bson.M{"text": "updated"}}); err != nil {
		t.Fatal(err)
	}

	run(true, "updated")
}
