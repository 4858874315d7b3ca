package limit

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

const root = "../.."

// constants names the constants behind each fixed limit in docs/limits.md.
var constants = map[string]string{
	"a file of routes": "route/yaml.go:MaxFileBytes",
	"`mqbd --config`":  "daemon/options.go:maxConfigBytes",
	"a certificate, key, schema or descriptor set": "internal/limit/limit.go:SettingsBytes",
	"a token file":        "internal/auth/file.go:maxFileBytes",
	"tokens in that file": "internal/auth/token.go:maxTokens",
	"a token":             "internal/auth/token.go:maxTokenBytes",
	"a manifest of parts or of an appended file": "connectors/file/directory.go:maxManifestBytes connectors/objectstore/bucket.go:maxManifestBytes",

	"words and signs in a file":                          "route/yaml.go:maxTokens",
	"values, with aliases expanded":                      "route/yaml.go:maxNodes",
	"keys in one mapping":                                "route/yaml.go:maxKeys",
	"levels of YAML":                                     "route/yaml.go:maxDepth",
	"the name of a route":                                "route/decode.go:MaxNameBytes",
	"endpoints of a `sequence`":                          "connectors/sequence/sequence.go:maxPhases",
	"`batch_size` of a `switch` that stores its choices": "route/choices.go:maxChoiceBatch",
	"workers of a partition":                             "connectors/registry.go:maxWorkers",
	"versions of a route":                                "cluster/catalog/versions.go:MaxVersions",
	"an earlier version":                                 "cluster/catalog/versions.go:maxVersionBytes",
	"generations with unfinished parts":                  "cluster/catalog/apply.go:maxOlderSpecs",

	"an expression":                              "route/internal/expr/syntax.go:MaxLength",
	"levels of an expression":                    "route/internal/expr/syntax.go:maxNesting",
	"a regular expression":                       "route/internal/expr/pattern.go:maxPatternBytes",
	"its elements, with repetitions written out": "route/internal/expr/pattern.go:maxPatternSize",
	"numbers in an interval":                     "route/internal/expr/value.go:maxItems",
	"digits before the point, in calculations":   "route/internal/expr/value.go:maxWholeDigits",
	"digits after the point, in calculations":    "route/internal/expr/value.go:maxPlaces",
	"the text of a number, in calculations":      "route/internal/expr/value.go:maxNumberBytes",

	"levels of JSON": "internal/jsontext/valid.go:MaxDepth",
	"digits of a number that a schema compares":           "internal/typed/jsonschema/library.go:maxDigits",
	"the header of a CSV output":                          "connectors/format/append.go:MaxHeader",
	"levels of `csv.nested: flatten`":                     "connectors/format/csv_encoder.go:maxFlatten",
	"a `delimiter`":                                       "connectors/format/format.go:maxDelimiter",
	"a Parquet or Avro file in a pipe or in `.gz`":        "connectors/file/typed_unpack.go:maxUnpackedBytes",
	"the window of a zstd file, with enough `--memory`":   "internal/codec/reader.go:MaxWindow",
	"a batch after `compression`, `unpack` or `debezium`": "middleware/compression.go:maxBatchBytes",
	"a row that `debezium` decodes":                       "middleware/internal/debezium/decoder_values.go:maxRowBytes",
	"messages that wait in `weak_join`, per partition":    "middleware/weak_join.go:maxHeldBytes",
	"the `Position` of a simple input":                    "input.go:maxPositionBytes",
	"a key of `Once`":                                     "checkpoint/once/entry.go:MaxKeyBytes",
	"a result of `Once`":                                  "checkpoint/once/entry.go:MaxResultBytes",
	"records that `mqbctl preview` shows":                 "cmd/mqbctl/preview.go:maxPreviewRecords",

	"the fields that `split` copies for one record":                                   "middleware/internal/edit/edit.go:maxRecordGrowth",
	"the growth of a batch in `split`, `set` and [similar steps](howto/transform.md)": "middleware/internal/edit/edit.go:maxGrowth",
	"levels that a path of these steps passes":                                        "middleware/internal/edit/walk.go:maxDepth",
	"bytes in the name of a [folder](folders.md)":                                     "internal/folders/namer.go:maxNameBytes",
	"bytes in all folders of a record":                                                "internal/folders/namer.go:maxPathBytes",
	"levels of a schema; a list or map takes two":                                     "internal/typed/parquetread/schema.go:maxDepth",
	"digits of a decimal column":                                                      "internal/typed/parquetread/types.go:maxDecimalDigits",
	"levels of a VARIANT":                                                             "internal/typed/parquetread/schema.go:maxDepth",
	"a schema with its references or imports":                                         "internal/typed/avro/schema.go:maxSchemaBytes internal/typed/protobuf/compile.go:maxSchemaBytes",
	"strings, objects and arrays in an Avro schema":                                   "internal/typed/avro/schema.go:maxSchemaValues",
	"the estimated memory to compile it":                                              "internal/typed/avro/schema.go:maxSchemaMemory",
	"bytes in the name of a type":                                                     "internal/typed/avro/schema.go:maxNameBytes internal/typed/protobuf/compile.go:maxNameBytes",
	"files of a Protobuf schema":                                                      "internal/typed/protobuf/compile.go:maxFiles",
	"levels of brackets in them":                                                      "internal/typed/protobuf/compile.go:maxBrackets",
	"nested columns of a schema":                                                      "internal/typed/fields/values.go:MaxNestedColumns",
	"their levels":                                                                    "internal/typed/fields/values.go:MaxNestedDepth",
	"a message after decoding or encoding":                                            "internal/typed/avro/schema.go:maxMessageBytes internal/typed/protobuf/file.go:maxMessageBytes",
	"digits of a decimal":                                                             "internal/typed/fields/values.go:MaxDecimalDigits",
	"levels of an Avro value":                                                         "internal/jsontext/valid.go:MaxDepth",
	"Avro items without bytes, in a record or block":                                  "internal/typed/avro/schema.go:maxEmptyItems",
	"levels of Protobuf messages":                                                     "internal/typed/protobuf/file.go:maxDepth",
	"values of a Protobuf message; a packed list is one":                              "internal/typed/protobuf/scan.go:maxOpenValues",
	"the header of an Avro file":                                                      "internal/typed/avro/header.go:maxHeaderBytes",
	"an answer of a [schema registry](schema-registry.md#limits)":                     "internal/typed/registry/api.go:maxSchemaBytes",
	"references of a schema, which share that size":                                   "internal/typed/registry/client.go:maxReferences",
	"schemas that one step registers":                                                 "internal/typed/registry/client.go:maxRegistered",
	"questions about unknown schema ids, per second":                                  "internal/typed/registry/cache.go:missesPerSecond",

	"letters of one command":         "cluster/dlq/list.go:MaxListed",
	"letters in a round of a replay": "actors/replay.go:RoundLetters",
	"bytes in a round":               "actors/replay.go:roundBytes",
	"letters for `show` or `--edit`": "cluster/dlq/list.go:MaxShown",
	"their bytes":                    "cluster/dlq/list.go:maxShownBytes",
	"the file that the editor saves": "cmd/mqbctl/dlq_edit.go:maxEditedBytes",
	"reasons in `list`":              "cluster/dlq/list.go:maxGroups",

	"headers of a request to an input":                 "connectors/listen/listen.go:maxHeaderBytes",
	"headers of an HTTP answer":                        "internal/dial/httpclient/http1.go:maxResponseHeader",
	"an answer to `http_bulk`":                         "connectors/httpbulk/sink.go:maxAnswerBytes",
	"connections to a gRPC input":                      "connectors/grpc/server.go:maxConnections",
	"unacknowledged messages of a gRPC stream":         "connectors/grpc/server.go:maxPending",
	"an answer of ClickHouse":                          "internal/dial/clickhouse/clickhouse.go:maxAnswerBytes",
	"levels of an array in ClickHouse":                 "internal/clickhousejson/clickhousejson.go:maxDimensions",
	"levels of an array in PostgreSQL":                 "connectors/sqlx/values.go:maxDimensions",
	"levels of a MongoDB document":                     "connectors/mongodb/json.go:maxDepth",
	"a MongoDB document":                               "connectors/mongodb/documents.go:maxDocumentBytes",
	"the name of an AMQP queue":                        "connectors/amqp/client.go:maxShortString",
	"attributes of an SQS or SNS message":              "connectors/aws/encode.go:maxAttributes",
	"peers of a ZeroMQ socket":                         "connectors/zeromq/socket.go:maxPeers",
	"subscriptions of a ZeroMQ peer":                   "connectors/zeromq/socket.go:maxTopics",
	"frames of a ZeroMQ message":                       "connectors/zeromq/zmtp.go:maxFrames",
	"a partition of a `memory` topic":                  "connectors/memory/topic.go:maxTopicBytes",
	"a message on a `memory` socket":                   "connectors/memory/socket.go:maxFrame",
	"recent objects in a partition of an object store": "connectors/objectstore/progress.go:maxRecent",

	"a checkpoint record":                    "checkpoint/checkpoint.go:MaxRecordBytes",
	"a transaction of the coordinator":       "lease/kv/store.go:MaxTxnBytes",
	"writes of `apply --atomic`":             "cluster/catalog/atomic.go:maxAtomicOps",
	"a request to the API":                   "cluster/api/server.go:maxBodyBytes",
	"its headers":                            "cluster/api/server.go:maxHeaderBytes",
	"requests to a node at once":             "cluster/api/server.go:maxRequests",
	"connections to the API":                 "cluster/api/server.go:maxConnections",
	"connections that haven't authenticated": "internal/auth/listener.go:maxUnauthenticated",
	"those from one address":                 "internal/auth/listener.go:maxUnauthenticatedPerAddress",
	"an answer to `mqbctl`":                  "cluster/api/client/client.go:maxAnswerBytes",
	"an answer of another node":              "cluster/api/peers.go:maxPeerBytes",
}

var (
	fixedRow   = regexp.MustCompile(`(?m)^\| ([^|]+) \| (\d[^|]*) \| [^|]+ \|$`)
	settingRow = regexp.MustCompile("(?m)^\\| \\[(`\\w+`)\\]\\(([^)#]+)[^|]* \\| ([^|]+) \\|")
	// unboundedRead matches calls that read without a limit.
	unboundedRead = regexp.MustCompile(`os\.ReadFile\(|tls\.LoadX509KeyPair\(|\bio\.ReadAll\([\w.]+\)`)
)

func TestThePageOfLimitsHasTheFiguresOfTheCode(t *testing.T) {
	t.Parallel()
	settings, fixed, _ := strings.Cut(readText(t, "docs/limits.md"), "The limits below are fixed")

	rows := fixedRow.FindAllStringSubmatch(fixed, -1)
	if len(rows) != len(constants) {
		t.Errorf("the page has %d fixed limits, and this test knows %d", len(rows), len(constants))
	}

	for _, row := range rows {
		if constants[row[1]] == "" {
			t.Errorf("%s: add its constant to this test", row[1])
		}

		for place := range strings.FieldsSeq(constants[row[1]]) {
			file, name, _ := strings.Cut(place, ":")
			if value := constantIn(t, file, name); row[2] != Size(value) && strings.ReplaceAll(row[2], ",", "") != strconv.FormatInt(value, 10) {
				t.Errorf("%s: the page says %s, but %s is %d", row[1], row[2], place, value)
			}
		}
	}

	// The pages that the settings link to are generated from the code.
	rows = settingRow.FindAllStringSubmatch(settings, -1)
	for _, row := range rows {
		want := strings.NewReplacer(",", "", " ", "").Replace(row[3])
		if !regexp.MustCompile(`\| ` + row[1] + " \\|[^|]+\\| `" + want + "`").MatchString(readText(t, "docs/"+row[2])) {
			t.Errorf("%s doesn't say that the default of %s is %s", row[2], row[1], want)
		}
	}

	if len(rows) == 0 {
		t.Error("the page lists no settings")
	}
}

func TestNothingIsReadWholeWithoutALimit(t *testing.T) {
	t.Parallel()
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path == "test", path == "examples", path == "tmp", path == "internal/hook", path != "." && path[0] == '.':
			if entry.IsDir() {
				return fs.SkipDir
			}
		case strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go"):
			for line := range strings.Lines(readText(t, path)) {
				if call := unboundedRead.FindString(line); call != "" && !strings.Contains(line, "// limited by") {
					t.Errorf("%s calls %s: use this package, or say what limits it with // limited by", path, call)
				}
			}
		}

		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}

	return string(text)
}

// constantIn evaluates a constant. It may use others of its file, and the size of a file of routes.
func constantIn(t *testing.T, file, name string) int64 {
	t.Helper()
	text := readText(t, file)
	if strings.Contains(text, "route.MaxFileBytes") {
		text = strings.ReplaceAll(text, "route.MaxFileBytes", strconv.FormatInt(constantIn(t, "route/yaml.go", "MaxFileBytes"), 10))
	}

	files := token.NewFileSet()
	parsed, err := parser.ParseFile(files, file, text, 0)
	if err != nil {
		t.Fatal(err)
	}

	// The rest of the package is missing, so there are errors.
	checked, _ := (&types.Config{IgnoreFuncBodies: true, Error: func(error) {}}).Check(file, files, []*ast.File{parsed}, nil)
	found, ok := checked.Scope().Lookup(name).(*types.Const)
	if !ok {
		t.Fatalf("%s has no constant %s", file, name)
	}

	value, _ := constant.Int64Val(found.Val())
	return value
}
