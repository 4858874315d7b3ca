//go:build servers

package differential

import (
	"os"
	"path/filepath"
	"testing"
)

// codecs are other programs that can write and read the compression formats of mqb.
var codecs = []struct {
	name, compression, ext string
	// several is true if pack creates several members or frames.
	several bool
	pack    func(t *testing.T, in, out string)
	unpack  func(t *testing.T, in, out string) // nil if another entry covers the format
}{
	{"Python's gzip, two members", "gzip", ".gz", true,
		func(t *testing.T, in, out string) { runPython(t, "gzip", in, out) },
		func(t *testing.T, in, out string) { runPython(t, "gunzip", in, out) }},
	{"gzip", "gzip", ".gz", false,
		func(t *testing.T, in, out string) { writeFile(t, out, runTool(t, "gzip", "-1", "-c", in)) },
		func(t *testing.T, in, out string) { writeFile(t, out, runTool(t, "gzip", "-dc", in)) }},
	{"zstd", "zstd", ".zst", false,
		func(t *testing.T, in, out string) { runTool(t, "zstd", "-q", "-1", in, "-o", out) },
		func(t *testing.T, in, out string) { runTool(t, "zstd", "-q", "-d", in, "-o", out) }},
	{"zstd, a long window, two frames", "zstd", ".zst", true,
		func(t *testing.T, in, out string) {
			a, b := splitFile(t, in)
			writeFile(t, out, append(runTool(t, "zstd", "-q", "-6", "--long=23", "-c", a), runTool(t, "zstd", "-q", "-3", "--no-check", "-c", b)...))
		}, nil},
	{"lz4", "lz4", ".lz4", false,
		func(t *testing.T, in, out string) { runTool(t, "lz4", "-q", in, out) },
		func(t *testing.T, in, out string) { runTool(t, "lz4", "-q", "-d", in, out) }},
	{"lz4, small blocks that depend on each other, two frames", "lz4", ".lz4", true,
		func(t *testing.T, in, out string) {
			a, b := splitFile(t, in)
			writeFile(t, out, append(runTool(t, "lz4", "-q", "-B4", "-BD", "-BX", "-c", a), runTool(t, "lz4", "-q", "-4", "--content-size", "-c", b)...))
		}, nil},
}

func writeFile(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
}

// splitFile writes the two halves of a file to new files.
func splitFile(t *testing.T, path string) (a, b string) {
	data := readFile(t, path)
	return writeTemp(t, data[:len(data)/2]), writeTemp(t, data[len(data)/2:])
}

// The files also contain several members or frames, and use unusual settings.
func TestFilesCompressedByOtherProgramsAreReadByteForByte(t *testing.T) {
	plain := fixturePath(t, "utf8.jsonl")
	for _, c := range codecs {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			in := filepath.Join(t.TempDir(), "in"+c.ext)
			c.pack(t, plain, in)
			out, files := outputs[0].make(t, "format: raw", "")
			runRoute(t, fileEndpoint(in, "format: raw, compression: "+c.compression), out)
			sameBytes(t, plain, joinFiles(t, files()))
		})
	}
}

// Each format is read by one program.
func TestFilesCompressedByMqbAreReadByOtherProgramsByteForByte(t *testing.T) {
	plain := fixturePath(t, "utf8.jsonl")
	for _, c := range codecs {
		if c.unpack == nil {
			continue
		}

		for _, o := range outputs {
			t.Run(o.name+", "+c.name, func(t *testing.T) {
				t.Parallel()
				out, files := o.make(t, "format: raw, compression: "+c.compression, c.ext)
				runRoute(t, fileEndpoint(plain, "format: raw"), out, o.roll)
				var all []string
				for _, p := range files() {
					one := filepath.Join(t.TempDir(), "one")
					c.unpack(t, p, one)
					all = append(all, one)
				}

				sameBytes(t, plain, joinFiles(t, all))
			})
		}
	}
}

// Several members are one table, so only the first one has a header.
func TestCompressedCSVHasItsHeaderInTheFirstMemberOnly(t *testing.T) {
	for _, c := range codecs {
		if !c.several {
			continue
		}

		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			in := filepath.Join(t.TempDir(), "in.csv"+c.ext)
			c.pack(t, fixturePath(t, "excel.csv"), in)
			out, files := outputs[0].make(t, "format: raw", "")
			runRoute(t, fileEndpoint(in, "format: csv"), out)
			sameValues(t, fixturePath(t, "table.jsonl"), joinFiles(t, files()))
		})
	}
}
