//go:build servers

// Package codecs_test compares Avro with fastavro, and Protobuf with Python's protobuf, on random schemas.
package codecs_test

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/internal/typed/protobuf"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// folder has the files of one seed.
type folder struct {
	*testing.T
	path string
	seed int
}

func (f folder) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatalf("seed %d: %v", f.seed, err)
	}
}

func (f folder) load(name string) ([]byte, error) { return os.ReadFile(filepath.Join(f.path, name)) }

func (f folder) read(name string) []byte {
	data, err := f.load(name)
	f.must(err)

	return data
}

func (f folder) write(name string, data []byte) {
	f.must(os.WriteFile(filepath.Join(f.path, name), data, 0o600))
}

// exchange lets a script write its files, converts them, and lets the script check the results.
func exchange(t *testing.T, python, script string, convert func(folder)) {
	directory := t.TempDir()
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("MQB_CODEC_SEEDS"), "15"))
	if err != nil {
		t.Fatal(err)
	}

	run := func(mode string) {
		if out, err := exec.CommandContext(t.Context(), python, "-B", script, mode, directory, strconv.Itoa(seeds)).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", mode, err, out)
		}
	}

	run("write")
	for seed := range seeds {
		convert(folder{t, filepath.Join(directory, strconv.Itoa(seed)), seed})
	}

	run("check")
}

// The script draws only unions whose branches JSON tells apart. TestEachBranchReturns and TestUnionTakesTheBranchThatKeepsTheValue
// pin the others. It allows JSON text in a derived schema, and TestADerivedFileHasJSONForUnionsAndRecursion pins where.
func TestAvroWithFastavro(t *testing.T) {
	t.Parallel()
	// fastavro needs the other two for snappy and zstandard.
	python := harness.PythonProgram(t, "avro-peer-2", "python", "fastavro==1.16.0", "cramjam==2.16.0")

	exchange(t, python, "testdata/avro_peer.py", func(f folder) {
		file := bytes.NewReader(f.read("peer.avro"))
		reader, err := avro.Parse(string(f.read("reader.avsc")))
		f.must(err)
		f.write("decoded.jsonl", f.decodeAvro(file, nil))
		f.write("resolved.jsonl", f.decodeAvro(file, reader))

		header, err := avro.ReadHeader(file, file.Size())
		f.must(err)
		compression := []string{"none", "gzip", "snappy", "zstd"}[f.seed%4]
		given, err := avro.NewSchemaEncoder(header.Schema, compression)
		f.must(err)
		f.write("given.avro", f.encodeAvro(given, nil))

		backend, err := avro.NewBackend(compression, nil)
		f.must(err)
		derived, err := tabular.NewEncoder(backend, tabular.Settings{}, nil)
		f.must(err)
		f.write("derived.avro", f.encodeAvro(derived, header.Schema.Table()))

		if described := f.encodeAvro(given, header.Schema.Table()); !bytes.Equal(described, f.read("given.avro")) {
			f.Errorf("seed %d: the table changes how rows are encoded", f.seed)
		}
	})
}

func (f folder) decodeAvro(file *bytes.Reader, schema *avro.Schema) (lines []byte) {
	reader, err := avro.OpenFile(file, file.Size(), typed.Place{}, avro.Options{Reader: schema})
	f.must(err)
	defer reader.Close()

	for {
		if lines, err = reader.Next(lines); err == io.EOF {
			return lines
		}

		f.must(err)
		lines = append(lines, '\n')
	}
}

func (f folder) encodeAvro(encoder typed.FileEncoder, table *message.Table) []byte {
	batch := message.NewBatch()
	for line := range bytes.Lines(f.read("peer.jsonl")) {
		batch.Append(line, 0, 0)
		batch.SetRow(batch.Len()-1, message.Row{Table: table})
	}

	var file bytes.Buffer
	_, err := encoder.Append(encoder.AddFile(&file), batch, 0, batch.Len())
	f.must(err)
	f.must(encoder.EndFiles())

	return file.Bytes()
}

// The script draws no unknown number for an enum of proto2. TestDecodingFollowsTheRulesOfTheFormat and
// TestEncodingRefusesWhatWouldChange pin that.
func TestProtobufWithPython(t *testing.T) {
	t.Parallel()
	exchange(t, harness.FormatPeers(t), "testdata/protobuf_peer.py", func(f folder) {
		f.convertProtobuf("text")
		f.convertProtobuf("descriptor")
	})
}

func (f folder) convertProtobuf(source string) {
	file, err := protobuf.Compile(source, f.load)
	f.must(err)
	schema, err := file.Message("M0")
	f.must(err)
	codec := schema.NewCodec()

	var decoded, encoded []byte
	for line := range bytes.Lines(f.read("peer.hex")) {
		data, err := hex.AppendDecode(nil, bytes.TrimSpace(line))
		f.must(err)
		decoded, err = codec.Decode(decoded, data)
		f.must(err)
		decoded = append(decoded, '\n')
	}

	row := message.Row{}
	if source == "text" {
		row.Table = schema.Table()
	}

	for line := range bytes.Lines(f.read("peer.jsonl")) {
		data, err := codec.Encode(nil, line, row)
		f.must(err)
		encoded = append(hex.AppendEncode(encoded, data), '\n')
	}

	f.write(source+".jsonl", decoded)
	f.write(source+".hex", encoded)
}
