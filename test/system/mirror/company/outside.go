package company

import (
	"bytes"
	"context"
	_ "embed" // for the clients
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

var (
	//go:embed Outside.java
	javaSource []byte
	//go:embed outside.py
	pythonSource string
)

// Client is the command line of a Kafka client that shares no code with mqb.
type Client []string

// Java returns Kafka's own client.
func Java(t testing.TB) Client {
	t.Helper()
	harness.NeedPrograms(t, "javac")

	jars, _ := harness.KafkaFiles(t)
	dir := t.TempDir()
	source, classpath := filepath.Join(dir, "Outside.java"), dir+":"+filepath.Join(jars, "*")
	if err := os.WriteFile(source, javaSource, 0o644); err != nil {
		t.Fatal(err)
	}

	if out, err := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", classpath, source).CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}

	return Client{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classpath, "Outside"}
}

// Librdkafka returns a client that can only Consume.
func Librdkafka(t testing.TB) Client {
	t.Helper()
	return Client{harness.PythonProgram(t, "confluent-kafka-2.16.2", "python", "confluent-kafka==2.16.2"), "-c", pythonSource}
}

// Cluster says where the topics are.
type Cluster struct {
	Broker string
	// Prefix precedes the original name of each topic.
	Prefix string
	// Header is the name of a header that the copy has added to each record, or "".
	// The clients leave it out. TestTheOriginReplacesThatOfAnEarlierHopWithoutAllocating pins its value.
	Header string
}

// Describe returns a line for the number of partitions and for each deciding setting of each topic, except the internal ones.
func (c Client) Describe(ctx context.Context, cluster Cluster) ([]string, error) {
	out, err := c.run(ctx, cluster, "describe", "", "")
	return slices.Sorted(strings.Lines(out)), err
}

// Dump reads all committed records, without a group.
func (c Client) Dump(ctx context.Context, cluster Cluster) (Records, error) {
	return c.read(ctx, cluster, "dump", "", nil)
}

// Consume joins a group, reads committed records up to the stops or the ends, commits its offsets, and leaves.
// A partition without an offset is read from its start.
func (c Client) Consume(ctx context.Context, cluster Cluster, group string, stops Stops) (Records, error) {
	return c.read(ctx, cluster, "consume", group, stops)
}

func (c Client) read(ctx context.Context, cluster Cluster, command, group string, stops Stops) (Records, error) {
	var input strings.Builder
	for place, offset := range stops {
		fmt.Fprintln(&input, place.Topic, place.Partition, offset)
	}

	out, err := c.run(ctx, cluster, command, group, input.String())
	if err != nil {
		return nil, err
	}

	records := Records{}
	for line := range strings.Lines(out) {
		var numbers [6]int64
		fields := strings.Fields(line)
		if len(fields) != 1+len(numbers) {
			return nil, fmt.Errorf("%s printed %q", c[0], line)
		}

		for i := range numbers {
			if numbers[i], err = strconv.ParseInt(fields[1+i], 10, 64); err != nil {
				return nil, err
			}
		}

		place := Place{strings.TrimPrefix(fields[0], cluster.Prefix), int32(numbers[0])}
		records[place] = append(records[place], Record{numbers[1], numbers[2], uint32(numbers[3]), uint32(numbers[4]), uint32(numbers[5])})
	}

	return records, nil
}

func (c Client) run(ctx context.Context, cluster Cluster, command, group, input string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()

	var log bytes.Buffer
	pattern := "^" + regexp.QuoteMeta(cluster.Prefix+Prefix) + ".*"
	cmd := exec.CommandContext(ctx, c[0], slices.Concat(c[1:], []string{command, cluster.Broker, pattern, cluster.Header, group})...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &log
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s %s: %w\n%s", filepath.Base(c[0]), command, group, err, &log)
	}

	return string(out), nil
}
