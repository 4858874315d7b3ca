package file

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesource"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var typedFormats = []string{format.Parquet, format.Avro}

func eachTypedFormat(t *testing.T, test func(t *testing.T, cfg Config)) {
	for _, name := range typedFormats {
		t.Run(name, func(t *testing.T) { test(t, Config{Path: filepath.Join(t.TempDir(), "a."+name), Format: name}) })
	}
}

func numberedObjects(from, n int) (payloads []string) {
	for i := range n {
		payloads = append(payloads, object(from+i))
	}

	return payloads
}

func encodeTyped(t *testing.T, name string, payloads ...string) string {
	t.Helper()
	encoder, err := format.NewFileEncoder(format.Config{Format: name, Compression: "none"}, connectors.Claim{}, nil)
	must(t, err)

	var content bytes.Buffer
	_, err = encoder.Append(encoder.AddFile(&content), batchOf(payloads...), 0, len(payloads))
	must(t, errors.Join(err, encoder.EndFiles()))
	return content.String()
}

func typedSource(t *testing.T, cfg Config) connectors.Source {
	t.Helper()
	source, err := filesource.New(&cfg, connectors.Site{Spec: &route.Spec{BatchSize: 10}, Env: connectors.Env{Node: "n1", Budget: message.NewBudget(records.MemoryPerTurn)}})
	must(t, err)
	return source
}

// openReaders returns a reader of each file.
func openReaders(t *testing.T, cfg Config, claim connectors.Claim) (readers []connectors.Reader) {
	t.Helper()
	source := typedSource(t, cfg)
	partitions, err := source.Partitions(t.Context())
	must(t, err)

	for _, claim.Partition = range partitions {
		reader, err := source.Open(t.Context(), claim)
		must(t, err)
		t.Cleanup(func() { _ = reader.Close() })
		readers = append(readers, reader)
	}

	return readers
}

func readRest(t *testing.T, reader connectors.Reader) (payloads []string, end message.Position, _ error) {
	for {
		batch, err := reader.Read(t.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			return payloads, end, nil
		} else if err != nil {
			return payloads, end, err
		}

		for i := range batch.Len() {
			payloads = append(payloads, string(batch.Payload(i)))
		}

		end = batch.End
		batch.Release()
	}
}

func readTyped(t *testing.T, cfg Config) (all []string) {
	t.Helper()
	for _, reader := range openReaders(t, cfg, connectors.Claim{}) {
		payloads, _, err := readRest(t, reader)
		must(t, err)
		all = append(all, payloads...)
	}

	return all
}

func wantRecords(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("got %d records %.400s\nwant %d records %.400s", len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
}

func wantFailure(t *testing.T, err error, class connectors.Class, text string) {
	t.Helper()
	if connectors.Classify(err) != class || !strings.Contains(fmt.Sprint(err), text) {
		t.Fatalf("got %v (%s), want class %s and %q", err, connectors.Classify(err), class, text)
	}
}

func TestParquetSourceConformance(t *testing.T) {
	for _, outer := range []compress.Codec{"", compress.Gzip} {
		sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T) *sourcetest.Subject {
			cfg := Config{Path: filepath.Join(t.TempDir(), "in.parquet"+outer.Extension()), Format: format.Parquet}
			write(t, cfg.Path, suiteFormat{codec: outer}.packed(t, encodeTyped(t, cfg.Format, numberedObjects(0, 300)...)))
			return &sourcetest.Subject{
				Open: func(t *testing.T) connectors.Source {
					sourcetest.Declare(t, Type().DeclaredInput(&cfg))
					return typedSource(t, cfg)
				},
				Payload: func(i int) []byte { return []byte(object(i)) }, Preloaded: 300, Ends: true, Resumes: true, Dense: true,
			}
		}})
	}
}

// An Avro file may grow by blocks.
func TestAvroSourceConformance(t *testing.T) {
	const marker = "0123456789abcde\xff"
	sized := func(text string) string { return string(binary.AppendVarint(nil, int64(len(text)))) + text }
	block := func(text string) string { return "\x02" + sized(sized(text)) + marker }
	blocks := suiteFormat{
		cfg:  Config{Format: format.Avro},
		head: "Obj\x01\x02" + sized("avro.schema") + sized(`{"type":"record","name":"R","fields":[{"name":"n","type":"string"}]}`) + "\x00" + marker,
		line: func(i int) string { return block(fmt.Sprint(i)) }, payload: func(i int) string { return fmt.Sprintf(`{"n":"%d"}`, i) },
	}
	sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T) *sourcetest.Subject {
		s := subject(t, blocks)
		s.Dense, s.AppendBad = false, func(t *testing.T) { write(t, s.Open(t).(*filesource.Source).Config.Path, block("\xff")) }
		return s
	}})
}

func TestTypedFileThatIsBeingWrittenIsAwaited(t *testing.T) {
	eachTypedFormat(t, func(t *testing.T, cfg Config) {
		content := encodeTyped(t, cfg.Format, numberedObjects(0, 30)...)
		write(t, cfg.Path, "")
		follower := openReaders(t, cfg, connectors.Claim{})[0]
		for _, size := range []int{0, 2, 4, 20, len(content) - 1} {
			must(t, os.WriteFile(cfg.Path, []byte(content[:size]), 0o600))
			got, _, err := readRest(t, follower)
			must(t, err)
			wantRecords(t, got, nil)

			_, _, err = readRest(t, openReaders(t, cfg, connectors.Claim{Spec: &route.Spec{ExitOnEmpty: true}})[0])
			wantFailure(t, err, connectors.ClassData, cfg.Path+": the file is cut off")
		}

		write(t, cfg.Path+".tmp", content)
		must(t, os.Rename(cfg.Path+".tmp", cfg.Path))
		got, _, err := readRest(t, follower)
		must(t, err)
		wantRecords(t, got, numberedObjects(0, 30))
	})
}

// The new file has the same inode and the same first column.
func TestOverwrittenParquetFileIsAGap(t *testing.T) {
	cfg, payloads := Config{Path: filepath.Join(t.TempDir(), "a.parquet"), Format: format.Parquet}, numberedObjects(0, 3000)
	write(t, cfg.Path, encodeTyped(t, cfg.Format, payloads...))
	running := openReaders(t, cfg, connectors.Claim{})[0]
	batch, err := running.Read(t.Context())
	must(t, err)

	payloads[2999] = `{"n":"2999","text":"a text that has changed"}`
	must(t, os.WriteFile(cfg.Path, []byte(encodeTyped(t, cfg.Format, payloads...)), 0o600))
	resumed := openReaders(t, cfg, connectors.Claim{Record: checkpoint.Record{Position: batch.PositionAfter(3)}})[0]
	promised := openReaders(t, cfg, connectors.Claim{Record: checkpoint.Record{Intents: []checkpoint.Intent{{End: batch.End}}}})[0]
	for _, reader := range []connectors.Reader{running, resumed, promised} {
		_, err := reader.Read(t.Context())
		wantFailure(t, err, connectors.ClassGap, "rewritten")
	}
}

func TestTypedFilesOfALake(t *testing.T) {
	dir, content := t.TempDir(), encodeTyped(t, format.Parquet, `{"id":1}`)
	for _, name := range []string{
		"city=a%2F%22b/id=7/0.parquet", "city=__HIVE_DEFAULT_PARTITION__/000000_0", "_first.parquet",
		"_SUCCESS", "_metadata", ".0.parquet.crc", "_temporary/0/1.parquet", "_mqb-manifests/a.json",
	} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		write(t, filepath.Join(dir, name), content)
	}

	cfg := Config{Path: dir + "/**", Format: format.Parquet}
	wantRecords(t, slices.Sorted(slices.Values(readTyped(t, cfg))), []string{`{"id":1,"city":"a/\"b"}`, `{"id":1,"city":null}`, `{"id":1}`})
	cfg.IgnoreFolders = true
	wantRecords(t, readTyped(t, cfg), slices.Repeat([]string{`{"id":1}`}, 3))

	cfg = Config{Path: dir + "/city=a*/**", Format: format.Parquet, SourceMetadata: true}
	batch, err := openReaders(t, cfg, connectors.Claim{})[0].Read(t.Context())
	must(t, err)
	if path, _ := batch.Meta(0, "mqb.src.file_path"); !bytes.HasSuffix(path, []byte("/0.parquet")) || batch.Row(0).Table.Index("city") != 1 {
		t.Errorf("path %s, columns %v", path, batch.Row(0).Table.Columns)
	}
}

func TestTypedFilesTakeTurns(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"/a", "/b"} {
		write(t, dir+name, encodeTyped(t, format.Parquet, numberedObjects(0, 30)...))
	}

	readers := openReaders(t, Config{Path: dir + "/*", Format: format.Parquet}, connectors.Claim{})
	_, err := readers[0].Read(t.Context())
	must(t, err)

	second := make(chan []string, 1)
	go func() {
		got, _, _ := readRest(t, readers[1])
		second <- got
	}()

	for begun := int64(0); begun == 0; begun, _ = readers[1].(connectors.WaitCounter).Waits() {
		if len(second) > 0 {
			t.Fatal("two files were decoded with the memory for one")
		}
	}

	_, _, err = readRest(t, readers[0])
	must(t, err)
	wantRecords(t, <-second, numberedObjects(0, 30))
}

func TestTypedRecordThatIsTooLargeNamesItsPlace(t *testing.T) {
	eachTypedFormat(t, func(t *testing.T, cfg Config) {
		write(t, cfg.Path, encodeTyped(t, cfg.Format, `{"a":"x"}`, `{"a":"`+strings.Repeat("y", 200)+`"}`, `{"a":"z"}`))
		var places []string
		reject := func(_ context.Context, bad connectors.BadRecord) error {
			places = append(places, bad.Place)
			return nil
		}

		got, _, err := readRest(t, openReaders(t, cfg, connectors.Claim{Spec: &route.Spec{MaxRecordBytes: 100}, Reject: reject})[0])
		must(t, err)
		wantRecords(t, append(got, places...), []string{`{"a":"x"}`, `{"a":"z"}`, cfg.Path + ": record 2"})
	})
}
