package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/test/harness"
)

// kafkaConnect is a standalone worker of Kafka Connect with its file connectors and MirrorMaker. It
// never ends by itself.
type kafkaConnect struct{ lib string }

const (
	connectVersion = "4.3.1"
	connectName    = "orders"
)

// mirrorProperties copy a topic to source.TOPIC. A standalone worker has no transactions. With the
// larger batches, it needs a sixth less CPU time than with its defaults.
const mirrorProperties = `connector.class=org.apache.kafka.connect.mirror.MirrorSourceConnector
source.cluster.alias=source
source.cluster.bootstrap.servers=%[1]s
target.cluster.bootstrap.servers=%[1]s
topics=%[2]s
replication.factor=1
emit.offset-syncs.enabled=false
sync.topic.acls.enabled=false
sync.topic.configs.enabled=false
key.converter=org.apache.kafka.connect.converters.ByteArrayConverter
value.converter=org.apache.kafka.connect.converters.ByteArrayConverter
header.converter=org.apache.kafka.connect.converters.ByteArrayConverter
producer.override.batch.size=524288
producer.override.linger.ms=50
source.consumer.max.poll.records=5000
`

// filterProperties give Kafka Connect less to do than mqb. MirrorMaker doesn't parse payloads, so it
// filters by a header and renames only the topic.
const filterProperties = `predicates=marked
predicates.marked.type=org.apache.kafka.connect.transforms.predicates.HasHeaderKey
predicates.marked.name=%s
transforms=filter,rename
transforms.filter.type=org.apache.kafka.connect.transforms.Filter
transforms.filter.predicate=marked
transforms.rename.type=org.apache.kafka.connect.transforms.RegexRouter
transforms.rename.regex=.*
transforms.rename.replacement=%s
`

func (*kafkaConnect) name() string { return "Kafka Connect " + connectVersion }

func (c *kafkaConnect) install(ctx context.Context, p *program) error {
	dir := harness.Cached(p, "peer-connect-mirror-"+connectVersion, func(dir string) error {
		pom := `<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>mqb.bench</groupId><artifactId>connect</artifactId><version>1</version>
  <dependencies>`
		for _, a := range []string{"connect-runtime", "connect-file", "connect-json", "connect-mirror"} {
			pom += fmt.Sprintf("\n    <dependency><groupId>org.apache.kafka</groupId><artifactId>%s</artifactId><version>%s</version></dependency>", a, connectVersion)
		}

		pom += "\n  </dependencies>\n</project>\n"
		file := filepath.Join(dir, "pom.xml")
		if err := os.WriteFile(file, []byte(pom), 0o644); err != nil {
			return err
		}

		return runCommand(ctx, "mvn", "-B", "-q", "-f", file, "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies",
			"-DincludeScope=runtime", "-DoutputDirectory="+filepath.Join(dir, "lib"))
	})
	c.lib = filepath.Join(dir, "lib")
	return nil
}

func (c *kafkaConnect) variant(w *work, t task) (v variant, why string, err error) {
	var properties string
	switch t.kind {
	case kafkaToJSONL:
		properties = fmt.Sprintf("connector.class=org.apache.kafka.connect.file.FileStreamSinkConnector\ntopics=%s\nfile=%s\n", t.topic, t.out)
		v.until = outputComplete(t)
	case jsonlToKafka:
		properties = fmt.Sprintf("connector.class=org.apache.kafka.connect.file.FileStreamSourceConnector\ntopic=%s\nfile=%s\n", t.topic, t.in)
		v.until = func(ctx context.Context) (bool, error) {
			n, err := w.countSink(ctx)
			return n >= t.rows, err
		}
	case kafkaToKafka:
		properties = fmt.Sprintf(mirrorProperties, t.kafka, t.topic) + fmt.Sprintf(filterProperties, filteredHeader, sinkTopic)
		v.until = outputComplete(t)
	case kafkaProjected:
		return variant{}, "its file connector treats lines as text, so it cannot select fields", nil
	default:
		return variant{}, "its file connectors only copy lines to and from Kafka", nil
	}

	args, err := c.javaArgs(w, t.kafka, "tasks.max=1\n"+properties)
	v.bin, v.args = "java", func() []string { return args }
	return v, "", err
}

// javaArgs returns the arguments of a worker that runs one connector.
func (c *kafkaConnect) javaArgs(w *work, broker, properties string) ([]string, error) {
	connector, err := w.writeSpec("connect-connector", "name="+connectName+"\n"+properties)
	if err != nil {
		return nil, err
	}

	// The offsets are in the output directory, which is emptied before each run.
	worker, err := w.writeSpec("connect-worker", fmt.Sprintf(`bootstrap.servers=%s
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
offset.storage.file.filename=%s
listeners=http://127.0.0.1:0
plugin.discovery=service_load
`, broker, filepath.Join(w.filePath("out"), "connect.offsets")))

	return []string{"-Xmx1g", "-cp", filepath.Join(c.lib, "*"), "org.apache.kafka.connect.cli.ConnectStandalone", worker, connector}, err
}
