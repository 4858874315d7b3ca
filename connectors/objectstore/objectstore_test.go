package objectstore

import (
	"io"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestObjectStoreConformance(t *testing.T) {
	server := harness.StartS3(t, harness.S3Version)
	for _, nameBy := range []string{"source_position", "write_time"} {
		t.Run(nameBy, func(t *testing.T) {
			sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
				bucket, spools := server.NewBucket(t), t.TempDir()
				t.Setenv("TMPDIR", spools)
				subject := &sinktest.Subject{
					Open: func(t *testing.T) connectors.Sink {
						config := &Config{URL: server.URL(bucket + "/some/where"), Format: "raw", Compression: "none", NameBy: nameBy, DatePartition: true, DateStyle: "hive"}
						sinktest.Declare(t, Type().DeclaredOutput(config, connectors.LegOut))
						sink, err := Type().NewSink(config, connectors.Site{Spec: &route.Spec{Name: "r"}})
						if err != nil {
							t.Fatal(err)
						}

						return sink
					},
					Rows: func(t *testing.T) (rows [][]byte) {
						stored := storedObjects(t, server, bucket)
						names := make([]string, 0, len(stored))
						for name := range stored {
							names = append(names, name)
						}

						sort.Strings(names)
						for _, name := range names {
							for line := range strings.Lines(stored[name]) {
								row, ok := strings.CutSuffix(line, "\n")
								if !ok {
									t.Errorf("%s does not end with a line end", name)
								}

								rows = append(rows, []byte(row))
							}
						}

						return rows
					},
				}
				if nameBy == "source_position" {
					subject.Objects = func(t *testing.T) map[string]string { return storedObjects(t, server, bucket) }
					subject.Spools = func(t *testing.T) int { return countOpenFiles(t, spools) }
				}

				return subject
			}})
		})
	}
}

// countOpenFiles counts the open files of a directory. None may have a name, which would outlive
// a killed process.
func countOpenFiles(t *testing.T, dir string) (n int) {
	t.Helper()
	if named, err := os.ReadDir(dir); err != nil || len(named) > 0 {
		t.Errorf("a kill would leave %v (%v)", named, err)
	}

	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, descriptor := range descriptors {
		if target, _ := os.Readlink(descriptor); filepath.Dir(target) == dir {
			n++
		}
	}

	return n
}

// storedObjects returns the content of each object without the manifest, by the name after the
// prefix.
func storedObjects(t *testing.T, server *harness.S3Server, bucket string) map[string]string {
	t.Helper()
	client := server.Client(t, bucket).API
	page, err := client.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket})
	if err != nil {
		t.Fatal(err)
	}

	objects := map[string]string{}
	for _, object := range page.Contents {
		name := strings.TrimPrefix(aws.ToString(object.Key), "some/where/")
		if strings.Contains(name, parts.ManifestStem) || strings.Contains(name, "probe") {
			continue
		}

		got, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: object.Key})
		if err != nil {
			t.Fatal(err)
		}

		body, err := io.ReadAll(got.Body)
		if err != nil {
			t.Fatal(err)
		}

		objects[name] = string(body)
	}

	return objects
}

func TestObjectsOfADayShareAPrefix(t *testing.T) {
	t.Parallel()
	day := time.Date(2026, 12, 31, 23, 59, 0, 0, time.UTC)
	for want, c := range map[string]Config{
		"":                           {},
		"2026/12/31/":                {DatePartition: true, DateStyle: "nested"},
		"year=2026/month=12/day=31/": {DatePartition: true, DateStyle: "hive"},
	} {
		if got := c.directoryOf(day); got != want {
			t.Errorf("%+v: %q, want %q", c, got, want)
		}
	}
}
