package builtin_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
)

// readAll joins the files that match a pattern below the root of the project.
func readAll(t *testing.T, pattern string) string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join("..", "..", pattern))

	var all strings.Builder
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		all.Write(text)
	}

	return all.String()
}

func TestEachEndpointWithAServerSaysWhatItIsTestedAgainst(t *testing.T) {
	t.Parallel()
	needNoServer := []string{"fanout", "file", "memory", "null", "reader", "request", "response", "sequence", "static", "stream_buffer", "switch"}
	for _, name := range builtin.Registry().EndpointNames() {
		if endpoint, _ := builtin.Registry().Endpoint(name); (endpoint.TestedAgainst == "") != slices.Contains(needNoServer, name) {
			t.Errorf("%s is tested against %q", name, endpoint.TestedAgainst)
		}
	}
}

// The servers of Debian have no version in the harness.
func TestThePagesNameTheVersionsOfTheHarness(t *testing.T) {
	t.Parallel()
	sources, pages := readAll(t, "test/harness/*.go"), readAll(t, "docs/reference/generated/connectors/*.md")
	for server, pin := range map[string]string{
		"Kafka": `kafkaVersion = "`, "NATS": `"nats", "`, "MongoDB": `"mongodb=`, "MySQL": `mysqlVersion = "`, "ClickHouse": `"chdb-core==`,
		"Meilisearch": `"meilisearch=`, "OpenSearch": `(?i:opensearch)(?:Version = "|=)`, "Artemis": `"artemis", "`, "ElasticMQ": `"elasticmq", "`,
		"moto": `"moto-`, "versitygw": `\tS3Version += "`, "fake-gcs-server": `"fake-gcs-server", "`, "Azurite": `azuriteVersion = "`,
	} {
		version := regexp.MustCompile(pin + `(\d+\.\d+)`).FindStringSubmatch(sources)
		if version == nil || !strings.Contains(pages, server+" "+version[1]) {
			t.Errorf("no page names %s with the version of the harness, %q (see Manual in the connector's Type)", server, version)
		}
	}
}

func TestEachOutputToAServiceRunsTheSuiteWithTrouble(t *testing.T) {
	t.Parallel()
	// A sync takes no messages, the peers of websocket confirm nothing, and a full peer blocks zeromq.
	exempt := []string{"dbsync", "websocket", "zeromq"}
	folders, err := os.ReadDir("..")

	checked := 0
	for _, folder := range folders {
		name := folder.Name()
		declaration := readAll(t, "connectors/"+name+"/"+name+".go")
		if !strings.Contains(declaration, "NewSink:") || !strings.Contains(declaration, "TestedAgainst:") || slices.Contains(exempt, name) {
			continue
		}

		checked++
		if !strings.Contains(readAll(t, "connectors/"+name+"/*_test.go"), "sinktest.Trouble") {
			t.Errorf("the tests of %s give sinktest no Troubles", name)
		}
	}

	if checked < 14 {
		t.Errorf("checked %d outputs: %v", checked, err)
	}
}
