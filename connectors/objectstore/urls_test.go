//go:build servers

package objectstore

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// storeURLs has the place that a URL names, or a part of its error. No test connects to them.
var storeURLs = map[string]string{
	"s3a://b/p":         "[s3://b/p ]",
	"gcs://b.c/p%20q/":  "[gs://b.c/p q ]",
	"adl://c/p":         "[az://c/p ]",
	"file:///a/../b/c/": "[file:///b/c ]",

	"azure://c?account=a&account_key=hunter2+/==":            "[az://c/ a]",
	"abfss://c@a.dfs.core.windows.net/p":                     "[az://c/p a]",
	"https://a.blob.core.windows.net/c/p/q?sv=1&sig=hunter2": "[az://c/p/q a]",
	"az://c?connection_string=AccountKey%3Dhunter2":          "[az://c/ ]",

	"https://example.test/c":                         "not the URL of a known store",
	"abfss://c@a.dfs.core.windows.net.example.test/": "must be that of an Azure account",
	"https://a.blob.core.windows.net":                "must name a container",
	"az://c?account=example.test/":                   "only lower-case letters",
	"az://a:hunter2@c":                               "belongs in the parameter account_key",
	"az://c?account_key=hunter2&sig=hunter2":         "keep one of them",
	"az://c?client_secret=hunter2":                   "needs tenant_id",
	"az://c?account_key=":                            "needs exactly one value",
	"az://c?account_key=hunter2%":                    "malformed",
	"gs://b?region=x":                                `unknown parameter "region"`,
	"gs://b?anonymous=false":                         "can only be true",
	"gs://b?endpoint=http://u:hunter2@h":             "without credentials",
	"file://relative/path":                           "three slashes",
	"file:///a?permissions=0777":                     "between 0600 and 0666",
}

func TestURLsOfStores(t *testing.T) {
	t.Parallel()
	for raw, want := range storeURLs {
		at, err := parseLocation(raw)
		got := "[" + at.Root + at.Prefix + " " + at.Account + "]"
		if err != nil {
			got = err.Error()
		}

		if !strings.Contains(got, want) || strings.Contains(got+route.MaskURL(raw), "hunter2") {
			t.Errorf("%s: %s, want %s", route.MaskURL(raw), got, want)
		}
	}
}

func FuzzURLsOfStores(f *testing.F) {
	for raw := range storeURLs {
		f.Add(raw)
	}

	f.Fuzz(func(t *testing.T, raw string) {
		if at, err := parseLocation(raw); err == nil && (at.Open == nil || at.Prefix != strings.Trim(at.Prefix, "/") || strings.ContainsAny(at.Account, "./@")) {
			t.Errorf("%q: %+v", raw, at)
		}
	})
}

func TestCopyTakesTheURLsOfStores(t *testing.T) {
	t.Parallel()
	registry := connectors.NewRegistry([]connectors.Type{Type(), file.Type()}, nil)
	for _, uri := range []string{
		"gs://b/a.csv?anonymous=true", "abfss://c@a.dfs.core.windows.net/*.csv?sv=1&ss=b&srt=co&sp=rl&se=2030-01-01T00:00:00Z&skv=1&spr=https&sig=a%2B", "object_store:?url=file:///in/*.csv",
	} {
		spec, err := route.Copy{Name: "copy", Source: uri, Destination: "az://out?account=a&tenant_id=t&client_id=c&client_secret=s"}.Spec(registry)
		if check(t, err); !spec.Input.Config.(*Config).IsCSV() {
			t.Errorf("%s is not read as CSV", uri)
		}
	}
}

func TestLoopsThroughStores(t *testing.T) {
	t.Parallel()
	store := func(url string) string { return "object_store: {url: " + url + "}" }
	for pair, isLoop := range map[[2]string]bool{
		{store("'gs://b/p'"), store("'gcs://b/p/q'")}:                        true,
		{store("'gs://b/p'"), store("'s3://b/p'")}:                           false,
		{store("'az://c/p'"), store("'abfs://c@a.dfs.core.windows.net/p'")}:  true,
		{store("'az://c/p?account=a'"), store("'az://c/p?account=b'")}:       false,
		{store("'gs://b/p/city=*/*'"), store("'gs://b/p', folders: [city]")}: true,
		{store("'gs://b/p/*/*'"), store("'gs://b/p', folders: [city]")}:      true,
		{store("'file:///a'"), store("'file:///b/../a/out'")}:                true,
		{store("'file:///a'"), "file: {path: /a/b/out.jsonl}"}:               true,
		{store("'file:///a'"), "file: {path: /ab/out.jsonl}"}:                false,
		{"file: {path: '/a/**/*.jsonl'}", store("'file:///a/out'")}:          true,
		{"file: {path: /a/f=x/*}", store("'file:///a', folders: [f]")}:       true,
		{store("'file:///a/f=x'"), "file: {path: /a, folders: [f]}"}:         true,
		{"file: {path: '/a/*.csv'}", store("'file:///a'")}:                   false,
	} {
		_, _, err := decodeTestRoute("input: {" + pair[0] + "}\noutput: {" + pair[1] + "}")
		if (err != nil) != isLoop || isLoop && !strings.Contains(err.Error(), "the input reads this output") {
			t.Errorf("%s: %v", pair, err)
		}
	}
}

func TestCloudsAreNotCheckpointStores(t *testing.T) {
	t.Parallel()
	for _, scheme := range strings.Fields("gs gcs az azure adl abfs abfss") {
		_, _, err := decodeTestRoute("input: {object_store: {url: 'gs://b', checkpoint_store: '" + scheme + "://c'}}\noutput: {'null': {}}")
		if !strings.Contains(fmt.Sprint(err), scheme+" store is not supported") {
			t.Errorf("%s: %v", scheme, err)
		}
	}
}

func TestAccessRulesCoverTheClouds(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request has passed the rules") }))
	defer server.Close()

	rules, err := access.New(access.Options{Egress: []string{"allowed.test"}})
	check(t, err)
	for _, base := range []string{"gs://b?", "az://c?account=a&"} {
		check(t, rules.CheckURL(base)) // a bucket is not a host

		address := base + "endpoint=" + server.URL
		_, err := openBucket(t.Context(), &Config{URL: address}, rules)
		expectClass(t, err, connectors.ClassPermanent, "identity of a node is not sent")
		expectClass(t, rules.CheckURL(address), connectors.ClassPermanent, "identity of a node is not sent")

		address += "&anonymous=true"
		opened, err := openBucket(t.Context(), &Config{URL: address}, rules)
		check(t, err)
		expectClass(t, opened.checkListing(t.Context()), connectors.ClassPermanent, "--egress")
		expectClass(t, rules.CheckURL(address), connectors.ClassPermanent, "--egress")
	}
}
