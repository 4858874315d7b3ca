package route

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// testsKey is the top-level key with the tests of a file. It has a list, so a route can have this name too.
const testsKey = "tests"

// Test has sample records for a route, and the results that its steps must give.
type Test struct {
	// Where is the file and the line.
	Where string
	Name  string
	// Route may be "" if the file has only one.
	Route string
	Given []Sample
	// Expect has the records of each output by its name, or under "" those of the only one.
	Expect map[string][]Sample
	// Rejected has a part of the error of each bad record.
	Rejected []string
	// Ignore names fields that aren't compared, and Skip the types of steps that don't run.
	Ignore, Skip []string
}

// Sample is a record in a Test.
type Sample struct {
	// Payload is a string with its text, or its JSON as in Ordered.
	Payload any
	// Key is nil if the test doesn't name it.
	Key      *string
	Metadata map[string]string
	// Time is in milliseconds since 1970, or nil.
	Time *int64
}

// CellReporter is the config of an input that may read cells, which are texts without a type.
type CellReporter interface {
	// CellTable describes its records. It is nil for other formats than CSV.
	CellTable() *message.Table
}

// DecodeTests reads the tests of a configuration file. It replaces no variables. The error is an Errors.
func DecodeTests(file string, data []byte) ([]Test, error) {
	d := &decoder{file: file}
	root := d.parseYAML(data)
	if root == nil {
		return nil, d.errs
	}

	list := root.takeTests()
	if len(list) == 0 {
		d.fail(root, "", "no list of tests", "add tests: [{given: [RECORD, …], expect: [RECORD, …]}] beside routes:")
	}

	tests := make([]Test, len(list))
	for i, n := range list {
		tests[i] = d.decodeTest(n, fmt.Sprintf("%s[%d]", testsKey, i))
	}

	if len(d.errs) > 0 {
		d.errs.sort()
		return nil, d.errs
	}

	return tests, nil
}

// WithPlaceholders returns a route whose steps open without its secrets. It is only for tests, which write nothing.
func (s *Spec) WithPlaceholders() *Spec {
	copied := *s
	copied.secrets = nil

	return &copied
}

// takeTests removes the tests from the root of a file.
func (n *node) takeTests() []*node {
	if e := n.findEntry(testsKey); e == nil || e.value.kind != sequenceNode {
		return nil
	}

	return n.takeEntry(testsKey).value.items
}

func (d *decoder) decodeTest(n *node, path string) Test {
	d.checkPlain(n, path)

	test := Test{Where: fmt.Sprintf("%s:%d", d.file, n.line)}
	texts := map[string]*[]string{"rejected": &test.Rejected, "ignore": &test.Ignore, "skip": &test.Skip}
	for _, e := range n.entries {
		switch field := joinPath(path, e.key); {
		case e.key == "name":
			test.Name = d.testText(e.value, field)
		case e.key == "route":
			test.Route = d.testText(e.value, field)
		case e.key == "given":
			test.Given = d.decodeSamples(e.value, field)
		case e.key == "expect":
			test.Expect = d.decodeExpected(e.value, field)
		case texts[e.key] != nil:
			*texts[e.key] = lists.Map(d.testList(e.value, field), func(item *node) string { return d.testText(item, field) })
		default:
			d.failTestKey(e, path, "name", "route", "given", "expect", "rejected", "ignore", "skip")
		}
	}

	if len(test.Given) == 0 || test.Expect == nil && test.Rejected == nil {
		d.fail(n, path, "a test needs records in given, and expect or rejected", "if no record may pass, write expect: []")
	}

	return test
}

func (d *decoder) decodeExpected(n *node, path string) map[string][]Sample {
	if n.kind != mappingNode {
		return map[string][]Sample{"": d.decodeSamples(n, path)}
	}

	outputs := map[string][]Sample{}
	for _, e := range n.entries {
		outputs[e.key] = d.decodeSamples(e.value, joinPath(path, e.key))
	}

	return outputs
}

func (d *decoder) decodeSamples(n *node, path string) []Sample {
	return lists.Map(d.testList(n, path), func(item *node) Sample { return d.decodeSample(item, path) })
}

// decodeSample reads a payload, or a mapping with $payload, $key, $metadata and $time.
func (d *decoder) decodeSample(n *node, path string) Sample {
	if cmp.Or(n.findEntry("$payload"), n.findEntry("$key"), n.findEntry("$metadata"), n.findEntry("$time")) == nil {
		return Sample{Payload: n.orderedValue()}
	}

	sample := Sample{Payload: "", Metadata: map[string]string{}}
	for _, e := range n.entries {
		switch field := joinPath(path, e.key); e.key {
		case "$payload":
			sample.Payload = e.value.orderedValue()
		case "$key":
			sample.Key = new(d.testText(e.value, field))
		case "$metadata":
			for _, pair := range d.requireKind(e.value, field, mappingNode).entries {
				sample.Metadata[pair.key] = d.testText(pair.value, joinPath(field, pair.key))
			}
		case "$time":
			sample.Time = d.sampleTime(e.value, field)
		default:
			d.failTestKey(e, path, "$payload", "$key", "$metadata", "$time")
		}
	}

	return sample
}

func (d *decoder) sampleTime(n *node, path string) *int64 {
	millis, err := strconv.ParseInt(d.testText(n, path), 10, 64)
	switch {
	case strings.Contains(path, "].expect"):
		d.fail(n, path, "only a given record has a time", "remove it")
	case err != nil || millis < 0:
		d.fail(n, path, "must be a number of milliseconds since 1970", "$time: 1700000000000")
	}

	return &millis
}

func (d *decoder) testText(n *node, path string) string {
	return d.requireKind(n, path, scalarNode).text
}

func (d *decoder) testList(n *node, path string) []*node {
	return d.requireKind(n, path, sequenceNode).items
}

func (d *decoder) requireKind(n *node, path string, kind nodeKind) *node {
	if n.kind != kind {
		d.fail(n, path, fmt.Sprintf("must be %s, not %s", kind, n.kind), "")
	}

	return n
}

func (d *decoder) failTestKey(e entry, path string, known ...string) {
	d.failAt(e.line, e.col, joinPath(path, e.key), "unknown key", cmp.Or(didYouMean(e.key, known), "one of "+strings.Join(known, ", ")))
}
