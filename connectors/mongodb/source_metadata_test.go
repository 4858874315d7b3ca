//go:build servers

package mongodb_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// readOrigins returns the source metadata of n messages, and the position after each.
func readOrigins(t *testing.T, reader connectors.Reader, n int) (origins []string, after []message.Position) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for len(origins) < n {
		batch, err := reader.Read(ctx)
		must(t, err)
		for i := range batch.Len() {
			var values []string
			for _, name := range []string{"namespace", "document_id", "cluster_time", "ordinal", "resume_token"} {
				if value, ok := batch.Meta(i, "mqb.src.mongodb_"+name); ok {
					values = append(values, string(value))
				}
			}

			origins, after = append(origins, strings.Join(values, " ")), append(after, batch.PositionAfter(i))
		}

		batch.Release()
	}

	return origins, after
}

func TestSourceMetadataIsTheSameAfterResumingInATransaction(t *testing.T) {
	t.Parallel()
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	source := newSource(t, server.URL(""), db, "source_metadata: true")
	_, err := db.Collection("c").InsertOne(t.Context(), bson.M{"_id": "old"})
	must(t, err)

	reader := openReader(t, source, message.Position{})
	if copied, _ := readOrigins(t, reader, 1); copied[0] != db.Name()+`.c "old"` {
		t.Errorf("a copied document: %q", copied)
	}

	session, err := db.Client().StartSession()
	must(t, err)
	defer session.EndSession(t.Context())
	_, err = session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
		return db.Collection("c").InsertMany(ctx, []bson.M{{"_id": 10}, {"_id": 11}, {"_id": 12}})
	})
	must(t, err)

	origins, after := readOrigins(t, reader, 3)
	at := session.OperationTime()
	for i, origin := range origins {
		want := fmt.Sprintf(`^%s\.c %d %d %d \{"_data":"\w+"`, db.Name(), 10+i, uint64(at.T)<<32|uint64(at.I), i)
		if !regexp.MustCompile(want).MatchString(origin) {
			t.Errorf("%s, want %s", origin, want)
		}
	}

	if again, _ := readOrigins(t, openReader(t, source, after[0]), 2); !slices.Equal(again, origins[1:]) {
		t.Errorf("%q, and then %q", origins, again)
	}
}
