//go:build servers

package pairs

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// These inputs change while their owner is down. They have a filler after every few records, which the
// count leaves out. Deleting fillers gives the records after them other places in their parts.
var (
	changingTable      = input{endpoint{"changing_postgres", cursorForm, "PostgreSQL, changing"}, fromChangingTable}
	changingCollection = input{endpoint{"changing_mongodb", mongoAll.form, "changing"}, fromChangingCollection}

	toEncryptedS3 = output{endpoint{"encrypted_s3", toS3.form, "encrypted"}, intoEncryptedS3, inParts}
)

const (
	// fullScale gives a changing input 200,000 records when all pairs run.
	fullScale = 50
	// A filler follows each id that is a multiple of fillerDistance. A change deletes one of fillerKinds.
	fillerDistance, fillerKinds = 3, 4

	encryptionKey = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="
)

func fromChangingTable(t *testing.T) source {
	db := postgres(t)
	db.exec("CREATE TABLE t (place integer PRIMARY KEY, id integer, version integer NOT NULL DEFAULT 0)")
	return source{
		yaml: fmt.Sprintf("sqlx: {url: %q, table: t, cursor_column: place}", db.url),
		add: func(ids []int) {
			db.exec(fmt.Sprintf(`INSERT INTO t SELECT 2*id + filler, CASE filler WHEN 0 THEN id END
				FROM generate_series(%d, %d) id, generate_series(0, 1) filler WHERE filler = 0 OR id %% %d = 0`, ids[0], ids[len(ids)-1], fillerDistance))
		},
		change: func(n int) {
			db.exec(fmt.Sprintf("DELETE FROM t WHERE id IS NULL AND place/2 %% %d = %d", fillerKinds, n))
			db.exec(fmt.Sprintf("UPDATE t SET version = version + 1 WHERE id %% %d = %d", fillerKinds, n))
		},
	}
}

// An update of a record would be another record with its id, so only fillers change.
func fromChangingCollection(t *testing.T) source {
	server := harness.Mongo(t)
	db := server.NewDatabase(t)
	collection := db.Collection("t")
	return source{
		yaml:      fmt.Sprintf("mongodb: {url: %q, database: %s, collection: t, consume: capture_all}", server.URL(""), db.Name()),
		twoPhases: true,
		add: func(ids []int) {
			var documents []bson.M
			for _, id := range ids {
				if documents = append(documents, bson.M{"_id": 2 * id, "id": id}); id%fillerDistance == 0 {
					documents = append(documents, bson.M{"_id": 2*id + 1, "kind": id % fillerKinds})
				}
			}

			_, err := collection.InsertMany(t.Context(), documents)
			fleettest.Must(t, err)
		},
		change: func(n int) {
			_, err := collection.DeleteMany(t.Context(), bson.M{"kind": n})
			fleettest.Must(t, err)
			_, err = collection.UpdateMany(t.Context(), bson.M{"kind": n + 1}, bson.M{"$inc": bson.M{"version": 1}})
			fleettest.Must(t, err)
		},
	}
}

// idsWithoutFillers is idsOfLines for a changing input.
func idsWithoutFillers(t *testing.T, text []byte) (ids []int) {
	for line := range bytes.Lines(text) {
		if bytes.Contains(line, []byte(`"id":`)) && !bytes.Contains(line, []byte(`"id":null`)) {
			ids = append(ids, idOf(t, line))
		}
	}

	return ids
}

// intoEncryptedS3 is read by the input object_store at the end.
func intoEncryptedS3(t *testing.T) sink {
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	keys, err := (&crypt.Config{Key: encryptionKey, KeyID: "storm", Cipher: "aes256gcm"}).Keys()
	fleettest.Must(t, err)

	decrypted := readObjects(t, server, bucket, func(object []byte) []int {
		reader, err := crypt.NewReader(keys, compress.None, bytes.NewReader(object), compress.MaxWindow)
		fleettest.Must(t, err)
		defer reader.Close()

		text, err := io.ReadAll(reader)
		fleettest.Must(t, err)
		return idsWithoutFillers(t, text)
	})

	common := fmt.Sprintf("url: %q, format: raw, encryption: {key: %s, key_id: storm}", server.URL(bucket+"/out"), encryptionKey)
	return sink{
		yaml: "object_store: {name_by: source_position, " + common + "}", routeKeys: shortParts,
		count: func() int { return len(slices.Compact(slices.Sorted(slices.Values(decrypted())))) },
		read: func() []int {
			dir := t.TempDir()
			file := fleettest.Write(t, dir, "back.yaml", "{input: {object_store: {max_upload_ms: 0, "+common+"}}, output: {file: {path: back.jsonl, format: raw}}}")
			cmd := exec.CommandContext(t.Context(), filepath.Join(fleettest.Build(t, *tags), "mqbctl"), "run", file)
			cmd.Dir = dir
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("read the parts back: %v\n%s", err, out)
			}

			text, err := os.ReadFile(filepath.Join(dir, "back.jsonl"))
			fleettest.Must(t, err)
			return idsWithoutFillers(t, text)
		},
	}
}
