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

const root = "../../.."

// constants names the constants behind the figures in each row of docs/reference/limits.md, in their order.
// Several constants of one figure are separated by spaces.
var constants = map[string][]string{
	"a file of routes": {
		"route/yaml.go:MaxFileBytes",
		"route/yaml.go:maxTokens",
		"route/yaml.go:maxNodes",
		"route/yaml.go:maxKeys",
		"route/yaml.go:maxDepth",
	},
	"a route":                            {"route/decode.go:MaxNameBytes", "cluster/catalog/apply.go:maxOlderSpecs"},
	"a `sequence`":                       {"connectors/sequence/sequence.go:maxPhases"},
	"a `switch` that stores its choices": {"route/choices.go:maxChoiceBatch"},
	"an expression":                      {"internal/expr/syntax.go:MaxLength", "internal/expr/syntax.go:maxNesting"},
	"a regular expression":               {"internal/expr/pattern.go:maxPatternBytes", "internal/expr/pattern.go:maxPatternSize"},
	"the file of a script":               {"internal/step/codestep/codestep.go:MaxFileBytes"},
	"other files":                        {"daemon/options.go:maxConfigBytes", "internal/lib/limit/limit.go:SettingsBytes"},
	"a token file":                       {"internal/security/auth/file.go:maxFileBytes", "internal/security/auth/token.go:maxTokens", "internal/security/auth/token.go:maxTokenBytes"},
	"CSV":                                {"connectors/format/append.go:MaxHeader", "connectors/format/format.go:maxDelimiter"},
	"an Avro schema": {
		"internal/typed/avro/schema.go:maxSchemaBytes",
		"internal/typed/avro/schema.go:maxSchemaValues",
		"internal/typed/avro/schema.go:maxNameBytes",
		"internal/typed/avro/schema.go:maxSchemaMemory",
	},
	"a Protobuf schema": {
		"internal/typed/protobuf/compile.go:maxSchemaBytes",
		"internal/typed/protobuf/compile.go:maxFiles",
		"internal/typed/protobuf/compile.go:maxBrackets",
		"internal/typed/protobuf/compile.go:maxNameBytes",
	},
	"an Avro file":  {"internal/typed/avro/header.go:maxHeaderBytes"},
	"an AMQP queue": {"connectors/amqp/client.go:maxShortString"},
	"HTTP headers": {
		"connectors/listen/listen.go:maxHeaderBytes",
		"internal/dial/httpclient/httpclient.go:maxResponseHeader",
		"cluster/api/server.go:maxHeaderBytes",
	},
	"answers": {
		"internal/db/clickhouse/clickhouse.go:maxAnswerBytes",
		"middleware/internal/registry/api.go:maxSchemaBytes",
		"cluster/api/client/client.go:maxAnswerBytes",
		"cluster/api/peers.go:maxPeerBytes",
	},
	"the API":         {"cluster/api/server.go:maxBodyBytes", "cluster/api/server.go:maxRequests", "cluster/api/server.go:maxConnections"},
	"the coordinator": {"lease/kv/store.go:MaxTxnBytes", "cluster/catalog/atomic.go:maxAtomicOps"},
	"`mqbctl`":        {"cmd/mqbctl/internal/routes/preview.go:maxPreviewRecords", "cmd/mqbctl/internal/dlqcmd/edit.go:maxEditedBytes"},

	"levels of a value": {
		"internal/text/jsontext/valid.go:MaxDepth",
		"internal/typed/protobuf/file.go:maxDepth",
		"internal/typed/parquetread/schema.go:maxDepth",
		"connectors/mongodb/json.go:maxDepth",
		"middleware/internal/edit/walk.go:maxDepth",
	},
	"levels of an array": {"internal/db/clickhouse/clickhousejson/clickhousejson.go:maxDimensions", "connectors/sqlx/internal/encode/values.go:maxDimensions"},
	"bytes": {
		"internal/typed/avro/schema.go:maxMessageBytes internal/typed/protobuf/file.go:maxMessageBytes",
		"connectors/mongodb/documents.go:maxDocumentBytes",
		"middleware/internal/debezium/decoder_values.go:maxRowBytes",
		"middleware/internal/edit/edit.go:maxRecordGrowth",
	},
	"values": {"internal/typed/protobuf/scan.go:maxOpenValues", "internal/typed/avro/schema.go:maxEmptyItems", "internal/expr/value.go:maxItems"},
	"calculations": {
		"internal/expr/value.go:maxWholeDigits",
		"internal/expr/value.go:maxNumberBytes",
		"internal/expr/value.go:maxPlaces",
	},
	"a [script](../guides/scripts.md#limits)": {
		"middleware/internal/script/number.go:maxDigits",
		"middleware/internal/script/meter.go:maxCalls",
		"middleware/internal/script/dict.go:maxTupleKeyBytes",
	},
	"digits":           {"internal/typed/fields/values.go:MaxDecimalDigits", "internal/typed/jsonschema/library.go:maxDigits"},
	"a line of logfmt": {"middleware/internal/textparse/logfmt.go:maxKeys"},
	"names":            {"connectors/internal/folders/namer.go:maxNameBytes", "connectors/internal/folders/namer.go:maxPathBytes", "checkpoint/once/entry.go:MaxKeyBytes"},

	"[a batch that can't be divided](#steps-that-make-records-larger)": {
		"middleware/compression.go:maxBatchBytes",
		"middleware/internal/edit/edit.go:maxGrowth",
		"actors/pipeline/refuser.go:maxBatchBytes",
	},
	"a Parquet schema":                   {"internal/typed/parquetread/schema.go:maxDepth", "internal/typed/parquetread/types.go:maxDecimalDigits"},
	"Parquet or Avro in a pipe or `.gz`": {"connectors/internal/records/typed_unpack.go:maxUnpackedBytes"},
	"the window of a zstd file":          {"internal/lib/compress/reader.go:MaxWindow"},
	"state": {
		"checkpoint/checkpoint.go:MaxRecordBytes",
		"connectors/file/internal/partdir/directory.go:MaxManifestBytes connectors/objectstore/bucket.go:maxManifestBytes",
		"input.go:maxPositionBytes",
	},
	"an API as input": {"connectors/httpbulk/connection.go:maxAnswerBytes", "connectors/httpbulk/source.go:maxCursorBytes"},
	"unchanged records that `read.since` leaves out":                     {"connectors/httpbulk/pass.go:maxStored", "connectors/httpbulk/pass.go:maxRemembered"},
	"[receivers that are down](../guides/webhooks.md#what-can-go-wrong)": {"internal/flow/breaker/down.go:MaxDown"},

	"a schema registry": {"middleware/internal/registry/client.go:maxReferences", "middleware/internal/registry/client.go:maxRegistered"},

	"versions of a route":         {"cluster/catalog/versions.go:MaxVersions", "cluster/catalog/versions.go:maxVersionBytes"},
	"workers of a partition":      {"connectors/registry.go:maxWorkers"},
	"growth of a batch in a step": {"internal/step/growth/growth.go:PortionBytes", "internal/step/growth/growth.go:LargePortionBytes"},
	"nested columns": {
		"connectors/format/csv_encoder.go:maxFlatten",
		"internal/typed/fields/values.go:MaxNestedDepth",
		"internal/typed/fields/values.go:MaxNestedColumns",
	},
	"old values of a change": {"message/row.go:maxNotedBefore", "message/row.go:MaxBefore"},
	"`weak_join`":            {"middleware/weak_join.go:maxHeldBytes"},
	"a result of `Once`":     {"checkpoint/once/entry.go:MaxResultBytes"},
	"`mqbctl dlq`": {
		"cluster/dlq/list.go:MaxListed",
		"actors/internal/replay/replay.go:RoundLetters",
		"actors/internal/replay/replay.go:roundBytes",
		"cluster/dlq/list.go:MaxShown",
		"cluster/dlq/list.go:maxShownBytes",
		"cluster/dlq/list.go:maxGroups",
	},
	"a preview on a node": {"cluster/api/preview.go:maxPreviewRecords", "cluster/preview/trace.go:maxValueBytes"},
	"[`verify` of Kafka](../guides/kafka-verify.md#time-and-memory)": {"cluster/api/verify.go:verifyMemory"},
	"an answer to `http_bulk`":                                       {"connectors/httpbulk/connection.go:maxAnswerBytes"},
	"a gRPC input":                                                   {"connectors/grpc/server.go:maxConnections", "connectors/grpc/server.go:maxPending"},
	"SQS and SNS":                                                    {"connectors/aws/encode.go:maxAttributes"},
	"ZeroMQ":                                                         {"connectors/zeromq/socket.go:maxPeers", "connectors/zeromq/socket.go:maxTopics", "connectors/zeromq/zmtp.go:maxFrames"},
	"`memory`":                                                       {"connectors/memory/topic.go:maxTopicBytes", "connectors/memory/socket.go:maxFrame"},
	"an object store":                                                {"connectors/objectstore/progress.go:maxRecent"},
	"unknown schema ids":                                             {"middleware/internal/registry/cache.go:missesPerSecond"},
	"API clients without a token, or with `read`": {
		"internal/security/auth/listener.go:maxUnauthenticated",
		"internal/security/auth/listener.go:maxUnauthenticatedPerAddress",
	},
}

var (
	fixedRow   = regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]*\d[^|]*) \|$`)
	figure     = regexp.MustCompile(`\d+(,\d{3})*( [KMG]iB)?`)
	settingRow = regexp.MustCompile("(?m)^\\| \\[(`[\\w.]+`)\\]\\(([^)#]+)[^|]* \\| ([^|]+) \\|")
	// unboundedRead matches calls that read without a limit.
	unboundedRead = regexp.MustCompile(`os\.ReadFile\(|tls\.LoadX509KeyPair\(|\bio\.ReadAll\([\w.]+\)`)
)

func TestThePageOfLimitsHasTheFiguresOfTheCode(t *testing.T) {
	t.Parallel()
	settings, fixed, _ := strings.Cut(readText(t, "docs/reference/limits.md"), "The limits below are fixed")

	rows := fixedRow.FindAllStringSubmatch(fixed, -1)
	if len(rows) != len(constants) {
		t.Errorf("the page has %d rows of fixed limits, and this test knows %d", len(rows), len(constants))
	}

	for _, row := range rows {
		what, figures := row[1], figure.FindAllString(row[2], -1)
		if len(figures) != len(constants[what]) {
			t.Errorf("%s: the page has %d figures, and this test knows %d constants", what, len(figures), len(constants[what]))
			continue
		}

		for i, stated := range figures {
			for place := range strings.FieldsSeq(constants[what][i]) {
				file, name, _ := strings.Cut(place, ":")
				if value := constantIn(t, file, name); stated != Size(value) && strings.ReplaceAll(stated, ",", "") != strconv.FormatInt(value, 10) {
					t.Errorf("%s: the page says %s, but %s is %d", what, stated, place, value)
				}
			}
		}
	}

	// The pages that the settings link to are generated from the code.
	rows = settingRow.FindAllStringSubmatch(settings, -1)
	for _, row := range rows {
		want := strings.NewReplacer(",", "", " ", "").Replace(row[3])
		if !regexp.MustCompile(`\| ` + row[1] + " \\|[^|]+\\| `" + want + "`").MatchString(readText(t, "docs/reference/"+row[2])) {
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
