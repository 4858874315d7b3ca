package harness

import (
	"path/filepath"
	"testing"
)

// KafkaFiles returns the directory of Kafka's jars and a new data directory for the node 1, for
// tests that start a broker themselves.
func KafkaFiles(t testing.TB) (jars, data string) {
	t.Helper()
	lib := Cached(t, "kafka-"+kafkaVersion, downloadKafka)
	formatted := Cached(t, "kafka-"+kafkaVersion+"-formatted", func(dir string) error { return formatKafka(lib, dir) })

	data = filepath.Join(t.TempDir(), "data")
	if err := copyFormatted(formatted, data); err != nil {
		t.Fatalf("harness: kafka: %v", err)
	}

	return filepath.Join(lib, "lib"), data
}
