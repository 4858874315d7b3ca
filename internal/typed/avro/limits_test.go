package avro

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/codectest"
	"github.com/mqbridge/mqb/message"
)

// doubling returns a schema with 2^60 leaves.
func doubling(leaf, attributes string) string {
	schema := recordOf("R0", strings.Repeat("x", 200)+" "+leaf)
	for i := range 60 {
		schema = recordOf(fmt.Sprint("R", i+1), "a "+schema+attributes, fmt.Sprintf(`b "R%d"%s`, i, attributes))
	}

	return schema
}

func TestHugeMessagesAreRefused(t *testing.T) {
	for _, test := range []struct {
		schema, data, want string
		maxMiB             uint64
	}{
		{`"string"`, long(1 << 62), "ends inside", 1},
		{`"bytes"`, long(-1), "ends inside", 1},
		{arrayOf(`"int"`), long(1 << 40), "ends inside", 1},
		{arrayOf(`"null"`), long(-1<<63) + "\x00", "ends inside", 1},
		{arrayOf(`"null"`), long(1<<63 - 1), "take no bytes", 1},
		{arrayOf(arrayOf(`"null"`)), long(100) + strings.Repeat(long(1<<19)+"\x00", 100), "take no bytes", 40},
		{linkedList, strings.Repeat("\x02", 1<<20), "1000 levels", 2},
		{recordOf("R", `r "R"`), "", "1000 levels", 1},
		{money, long(1<<16) + strings.Repeat("1", 1<<16), "1000 digits", 1},
		{logical("bytes", "big-decimal"), "\x0e\x02\x01" + long(-1<<30), "1000 digits", 1},
		{`"string"`, long(12<<20) + strings.Repeat("\x00", 12<<20), "larger than", 13},
		{doubling(`"null"`, ""), "", "larger than", 450}, // a buffer leaves five times its size as garbage
	} {
		codectest.Refuses(t, test.want, test.maxMiB, func() error {
			_, err := mustParse(t, test.schema).NewCodec().Decode(nil, []byte(test.data))
			return err
		})
	}
}

func TestHugeSchemasAreRefused(t *testing.T) {
	for want, schema := range map[string]string{
		"defaults expand":   doubling(`"int","default":1`, `,"default":{}`),
		"larger than 4 MiB": strings.Repeat(" ", maxSchemaBytes) + `"int"`,
		"longer than":       recordOf(strings.Repeat("a.", 600) + "R"),
		"100000 strings":    "[" + strings.Repeat(`"int",`, maxSchemaValues) + `"long"]`,
		"more than 512 MiB": `{"type":"int","x":[` + strings.Repeat("1,", 1_500_000) + `1]}`,
		"1000 digits":       `{"type":"bytes","logicalType":"decimal","precision":50000,"scale":50000}`,
		"invalid Avro":      strings.Repeat(`{"type":"array","items":`, 20_000) + `"int"` + strings.Repeat("}", 20_000),
	} {
		codectest.Refuses(t, want, 32, func() error {
			_, err := Parse(schema)
			return err
		})
	}
}

func TestTrialsOfUnionsAreBounded(t *testing.T) {
	codec := mustParse(t, recordOf("A", `x ["A",`+recordOf("B", `x ["A","B"]`)+`]`)).NewCodec()
	codectest.Refuses(t, "too many trials", 64, func() error {
		_, err := codec.Encode(nil, []byte(strings.Repeat(`{"x":`, 60)+"1"+strings.Repeat("}", 60)), message.Row{})
		return err
	})
}

func TestHugeBlocksAreRefusedWithinTheMemoryLimit(t *testing.T) {
	const limitMiB = 8
	refuses := func(want string, file []byte) {
		t.Helper()
		codectest.Refuses(t, want, limitMiB, func() error {
			_, _, err := readFile(file, typed.Place{}, Options{MaxMemory: limitMiB << 20})
			return err
		})
	}

	bomb := block{32 << 20, strings.Repeat("\x00", 32<<20)}
	for _, compression := range []string{"none", "gzip", "snappy", "zstd"} {
		refuses(ErrMemoryLimit.Error(), fileOf(t, `"int"`, compression, randomSync, bomb))
	}

	refuses("take no bytes", fileOf(t, `"null"`, "none", randomSync, block{1 << 62, ""}))
	refuses("damaged", fileOf(t, `"int"`, "none", randomSync, block{1 << 62, "\x00"}))
	refuses("ends inside", append(fileOf(t, `"int"`, "none", randomSync), "\x02"+long(1<<63-1)...))
	refuses("ends inside", []byte(Magic+"\x02"+long(1<<40)))
}

// Each shape grows until it is refused. The file ends inside its first block.
func TestSchemasOfFilesStayWithinTheMemoryLimit(t *testing.T) {
	const limitMiB = 8
	numbered := func(count int, pattern string) (fields []string) {
		for i := range count {
			fields = append(fields, fmt.Sprintf(pattern, i))
		}

		return fields
	}

	for name, schemaOf := range map[string]func(size int) string{
		"fields":  func(size int) string { return recordOf("R", numbered(size, `f%d ["null","int"]`)...) },
		"numbers": func(size int) string { return `{"type":"int","x":[` + strings.Repeat("1,", 20*size) + `1]}` },
		"namespace": func(size int) string {
			return recordOf(strings.Repeat("n", 990)+".R", numbered(size, `f%d ["null","R"]`)...)
		},
		"depth": func(size int) string {
			schema := recordOf("R", numbered(size, `f%d "int"`)...)
			for _, name := range numbered(200, "R%d") {
				schema = recordOf(name, "a "+schema)
			}

			return schema
		},
	} {
		t.Run(name, func(t *testing.T) {
			var err error
			for size := 50; !errors.Is(err, ErrMemoryLimit) && !t.Failed(); size += size / 2 {
				file := append((&Header{Schema: &Schema{text: schemaOf(size)}}).append(nil), 2)
				codectest.Refuses(t, "the Avro", limitMiB, func() error {
					_, _, err = readFile(file, typed.Place{}, Options{MaxMemory: limitMiB << 20})
					return err
				})
			}
		})
	}
}
