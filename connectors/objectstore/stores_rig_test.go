//go:build servers

package objectstore

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// testStore is a kind of store, with its server.
type testStore struct {
	name      string
	endpoint  string // "" for a folder
	newBucket func(t *testing.T) string
	// urlAt returns the URL of bucket/prefix at the endpoint, or at a proxy.
	urlAt func(endpoint, path string) string
}

func startS3Store(t *testing.T) testStore {
	server := harness.StartS3(t, harness.S3Version)
	return testStore{"s3", server.Endpoint, func(t *testing.T) string { return server.NewBucket(t) }, harness.S3URL}
}

func startGCSStore(t *testing.T) testStore {
	endpoint := "http://" + harness.StartGCS(t).Addr
	newBucket := func(t *testing.T) string {
		name := strings.ToLower(rand.Text())
		sendJSON(t, http.MethodPost, endpoint+"/storage/v1/b", fmt.Sprintf("{%q: %q}", "name", name))
		return name
	}

	return testStore{"gcs", endpoint, newBucket, func(endpoint, path string) string { return "gs://" + path + "?anonymous=true&endpoint=" + endpoint }}
}

func sendJSON(t *testing.T, method, url, body string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	check(t, err)

	request.Close = true
	answer, err := http.DefaultClient.Do(request)
	check(t, err)
	defer answer.Body.Close()

	if answer.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s", method, url, answer.Status)
	}
}

func startAzureStore(t *testing.T) testStore {
	endpoint := "http://" + harness.StartAzure(t).Addr
	newBucket := func(t *testing.T) string {
		name := strings.ToLower(rand.Text())
		_, err := azureContainer(t, endpoint, name).Create(t.Context(), nil)
		check(t, err)
		return name
	}

	return testStore{"azure", endpoint, newBucket, func(endpoint, path string) string {
		return fmt.Sprintf("az://%s?endpoint=%s/%s&account=%[3]s&account_key=%s", path, endpoint, harness.AzureAccount, harness.AzureKey)
	}}
}

func azureContainer(t *testing.T, endpoint, name string) *container.Client {
	key, err := container.NewSharedKeyCredential(harness.AzureAccount, harness.AzureKey)
	check(t, err)

	var options container.ClientOptions
	options.Transport = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	client, err := container.NewClientWithSharedKeyCredential(endpoint+"/"+harness.AzureAccount+"/"+name, key, &options)
	check(t, err)
	return client
}

var folderStore = testStore{name: "folder", newBucket: (*testing.T).TempDir, urlAt: func(_, path string) string { return "file://" + strings.ReplaceAll(path, "%", "%25") }}

// testPrefix is a prefix in a new bucket.
type testPrefix struct {
	*bucket
	t         *testing.T
	kind      testStore
	path, url string
}

func (s testStore) newPrefix(t *testing.T) *testPrefix {
	p := &testPrefix{t: t, kind: s, path: s.newBucket(t) + "/some/where"}
	return p.at(s.urlAt(s.endpoint, p.path))
}

// at returns another client.
func (p *testPrefix) at(url string) *testPrefix {
	opened, err := openBucket(p.t.Context(), &Config{URL: url}, nil)
	check(p.t, err)
	p.t.Cleanup(func() { _ = opened.Close() })
	return &testPrefix{opened, p.t, p.kind, p.path, url}
}

// through returns a client whose requests pass a proxy.
func (p *testPrefix) through(handle handler) *testPrefix {
	return p.at(p.kind.urlAt(harness.Front(p.t, p.kind.endpoint, handle), p.path))
}

func (p *testPrefix) write(name, content string) {
	p.t.Helper()
	check(p.t, p.Replace(p.t.Context(), name, []byte(content)))
}

func (p *testPrefix) create(name, content string) error {
	return p.put(p.t.Context(), blob.Upload{Key: name, Content: blob.Bytes([]byte(content)), OnlyIfAbsent: true, Metadata: map[string]string{metaPromise: "Id-1"}})
}

func (p *testPrefix) list(query blob.Query) (all blob.Page) {
	query.Prefix = p.prefix + query.Prefix
	for {
		page, err := p.store.List(p.t.Context(), query)
		check(p.t, err)

		all.Objects, all.Folders = append(all.Objects, page.Objects...), append(all.Folders, page.Folders...)
		if query.Token = page.Next; page.Next == "" {
			return all
		}
	}
}

// objects returns the content by name, without manifests and probes.
func (p *testPrefix) objects() map[string]string {
	objects := map[string]string{}
	for _, o := range p.list(blob.Query{Limit: blob.PageSize}).Objects {
		if name := strings.TrimPrefix(o.Key, p.prefix); !strings.Contains(name, parts.ManifestStem) && !strings.Contains(name, "probe") {
			content, err := p.Read(p.t.Context(), name)
			check(p.t, err)
			objects[name] = string(content)
		}
	}

	return objects
}

func (p *testPrefix) expectContent(want string) {
	p.t.Helper()
	if got := strings.Join(slices.Sorted(maps.Values(p.objects())), ""); got != want {
		p.t.Errorf("the objects have %d bytes, %.60q; want %d bytes, %.60q", len(got), got, len(want), want)
	}
}

func (p *testPrefix) input(keys string) string {
	return fmt.Sprintf("object_store: {%s polling_interval_ms: 1, url: %q}", keys, p.url)
}

func (p *testPrefix) partsRig(keys string) *partsRig {
	return &partsRig{T: p.t, url: p.url, keys: keys, format: "raw", input: route.SourceCapabilities{Resume: route.ResumeAtPosition, Changing: true, Locality: route.Shared}}
}

func expectIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func expectClass(t *testing.T, err error, class connectors.Class, text string) {
	t.Helper()
	if connectors.Classify(err) != class || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("got %v; want an error of class %s with %q", err, class, text)
	}
}

func isUpload(r *http.Request) bool { return r.Method == http.MethodPut || r.Method == http.MethodPost }
