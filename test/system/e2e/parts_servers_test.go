//go:build servers

package e2e

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The same with objects in S3, which any node can finish.
//
//tier:soak part.intent-committed|part.before-link
func TestKillAroundObjectsHasEachRecordInOneOfThem(t *testing.T) {
	t.Parallel()
	server := harness.S3(t)
	for _, step := range []string{"part.intent-committed", "part.before-link", "part.linked"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			dir, bucket := t.TempDir(), server.NewBucket(t)
			in := fleettest.CSV(t, dir, "in.csv", 0, crashRows)
			spec := fleettest.Write(t, dir, "spec.yaml", slowRoute(in, fmt.Sprintf("      object_store: {url: %q, format: raw, name_by: source_position}", server.URL(bucket)),
				"roll: {records: 200}", "required_delivery: exactly-once"))
			kills := runWithKills(t, step, []string{"run", spec, "--data-dir", filepath.Join(dir, "state")}, nil)
			ids := jsonIDs(t, []byte(objectTexts(t, server, bucket)))
			harness.ReportOutcome(t, "S3", fmt.Sprintf("process killed %d times at %s", kills, step), crashRows, len(ids), len(slices.Compact(slices.Sorted(slices.Values(ids)))))
			expectInOrder(t, ids)
		})
	}
}

// objectTexts returns the content of all parts in a bucket, in the order of their names.
func objectTexts(t *testing.T, server *harness.S3Server, bucket string) string {
	t.Helper()
	client := server.Client(t, bucket).API
	pages := s3.NewListObjectsV2Paginator(client, &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: aws.String("part-")})
	var all strings.Builder
	for pages.HasMorePages() {
		page, err := pages.NextPage(t.Context())
		fleettest.Must(t, err)
		for _, object := range page.Contents {
			got, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: object.Key})
			fleettest.Must(t, err)
			_, err = io.Copy(&all, got.Body)
			fleettest.Must(t, err)
		}
	}

	return all.String()
}
