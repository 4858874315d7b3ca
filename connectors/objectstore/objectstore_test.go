//go:build servers

package objectstore

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"sync/atomic"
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

func testOutputConformance(t *testing.T, store testStore) {
	for _, nameBy := range []string{"source_position", "write_time"} {
		t.Run(nameBy, func(t *testing.T) {
			sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
				prefix, spools := store.newPrefix(t), t.TempDir()
				t.Setenv("TMPDIR", spools)
				faults := new(faultyStore)
				subject := &sinktest.Subject{
					Open: func(t *testing.T) connectors.Sink {
						config := &Config{URL: prefix.url, Format: "raw", Compression: "none", NameBy: nameBy, DatePartition: true, DateStyle: "hive"}
						if strings.Contains(t.Name(), "no_answer") {
							config.silence = 300 * time.Millisecond
						}

						sinktest.Declare(t, Type().DeclaredOutput(config, connectors.LegOut))
						sink, err := Type().NewSink(config, connectors.Site{Spec: &route.Spec{Name: "r"}})
						if err != nil {
							t.Fatal(err)
						}

						return sink
					},
					Rows: func(t *testing.T) (rows [][]byte) {
						stored := prefix.objects()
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
				if store.endpoint != "" {
					prefix.url = prefix.through(faults.handle).url
					subject.Troubles, subject.Silence = faults.troubles(), faults.silence
				}

				if nameBy == "source_position" {
					subject.Objects = func(*testing.T) map[string]string { return prefix.objects() }
					subject.Spools = func(t *testing.T) int { return countOpenFiles(t, spools) }
				} else if store.endpoint != "" {
					subject.LimitBatches = func(_ *testing.T, messages int) { faults.limitLines(messages) }
				}

				return subject
			}})
		})
	}
}

// faultyStore is a proxy that answers the uploads of a test instead of the store.
type faultyStore struct{ fault atomic.Pointer[handler] }

func (s *faultyStore) handle(w http.ResponseWriter, r *http.Request, store http.Handler) {
	if fault := s.fault.Load(); fault != nil && isUpload(r) {
		(*fault)(w, r, store)
	} else {
		store.ServeHTTP(w, r)
	}
}

func (s *faultyStore) begin(fault handler) (end func()) {
	s.fault.Store(&fault)
	return func() { s.fault.Store(nil) }
}

func (s *faultyStore) troubles() []sinktest.Trouble {
	answer := func(status int, code, retryAfter string) func(*testing.T) func() {
		return func(*testing.T) func() {
			return s.begin(func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
				w.Header().Set("Retry-After", retryAfter)
				refuse(w, r, status, code)
			})
		}
	}

	return []sinktest.Trouble{
		{Name: "rights revoked", Begin: answer(http.StatusForbidden, "AccessDenied", "")},
		{Name: "full", Begin: answer(http.StatusInsufficientStorage, "XMinioStorageFull", "")},
		{Name: "key disabled", Begin: answer(http.StatusBadRequest, "KMS.DisabledException", "")},
		{Name: "throttled", Begin: answer(http.StatusServiceUnavailable, "SlowDown", "7"), Pause: 7 * time.Second},
	}
}

func (s *faultyStore) silence(*testing.T) (end func()) {
	return s.begin(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
}

func (s *faultyStore) limitLines(most int) {
	s.begin(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		body, _ := io.ReadAll(r.Body)
		if strings.Count(string(body), "\n")-strings.Count(string(body), "\r\n") > most { // without the lines of MIME
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}

		r.Body = io.NopCloser(strings.NewReader(string(body)))
		store.ServeHTTP(w, r)
	})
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

func TestATemplateIsNotAPrefix(t *testing.T) {
	t.Parallel()
	for _, side := range []route.Side{route.Input, route.Output} {
		config := &Config{URL: "s3://key:hunter2@b/${payload:tenant}"}
		if errs := config.Validate(side); len(errs) != 1 || !strings.Contains(errs[0].Error(), "is a template") || strings.Contains(errs[0].Error(), "hunter2") {
			t.Errorf("%v: %v", side, errs)
		}
	}
}
