package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// kafkaTools are the main classes of the scripts in Kafka's distribution.
var kafkaTools = map[string]string{
	"kafka-configs.sh":             "kafka.admin.ConfigCommand",
	"kafka-reassign-partitions.sh": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
}

// KafkaTools returns a directory for PATH with some of Kafka's command-line tools.
func KafkaTools(t testing.TB) string {
	t.Helper()
	server := Cached(t, "kafka-"+kafkaVersion, downloadKafka)
	tools := Cached(t, "kafka-tools-"+kafkaVersion, func(dir string) error {
		return runQuietly(exec.Command("mvn", "-B", "-q", "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy",
			"-Dartifact=org.apache.kafka:kafka-tools:"+kafkaVersion, "-DoutputDirectory="+dir))
	})

	dir := t.TempDir()
	for name, class := range kafkaTools {
		script := fmt.Sprintf("#!/bin/sh\nexec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp '%s/lib/*:%s/*' %s \"$@\"\n", server, tools, class)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatalf("harness: kafka: %v", err)
		}
	}

	return dir
}
