//go:build servers

package seeds

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The process dies between the promise of a part and the part, and comes back with another key.
func TestEncryptedPartsOutliveACrashAndAKeyRotation(t *testing.T) {
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	r := newRoute(t, "encrypt-to-s3.yaml", append([]string{"BUCKET=" + server.URL(bucket+"/orders")}, beforeRotation...)...)
	orders := []string{"order-1", "order-2", "order-3", "order-4", "order-5", "order-6", "order-7", "order-8"}
	r.write(orders[:2]...)
	r.run()
	r.write(orders[:4]...)
	r.crashAt("part.intent-committed=kill")
	r.write(orders...)
	r.env = append(r.env, afterRotation...)
	r.run()

	client := server.Client(t, bucket).API
	listed, err := client.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: new("orders/part-")})
	fleettest.Must(t, err)
	var keyIDs []string
	for _, object := range listed.Contents {
		got, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: object.Key})
		fleettest.Must(t, err)
		body, err := io.ReadAll(got.Body)
		fleettest.Must(t, err)
		if strings.Contains(string(body), "order-") || !strings.HasSuffix(*object.Key, ".zst.enc") {
			t.Fatalf("%s: %q", *object.Key, body)
		}

		keyIDs = append(keyIDs, string(body[3:6]))
	}

	// The route that promised a part writes it.
	expect(t, "keys", strings.Join(keyIDs, " "), "old old new new")

	reader := r.withFile("decrypt-from-s3.yaml")
	reader.failWithoutKeys(`the key "old" is wrong`, "OLD_KEY="+newKey)
	reader.run()

	var got []string
	files, _ := filepath.Glob(filepath.Join(r.dir, "out", "[^.]*"))
	for _, file := range files {
		got = append(got, strings.Fields(readText(t, file))...)
	}

	slices.Sort(got)
	expect(t, "orders", strings.Join(got, " "), strings.Join(orders, " "))
}
