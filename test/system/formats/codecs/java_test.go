//go:build servers && soak

package codecs_test

import (
	"encoding/hex"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func TestSchemasThatJavaAcceptsKeepTheirValues(t *testing.T) {
	const schemas = 20_000

	jars, _ := filepath.Glob(filepath.Join(harness.SparkPeer(t), "../../lib/*/site-packages/pyspark/jars"))
	if len(jars) == 0 {
		t.Fatal("pyspark has no jars")
	}

	harness.NeedPrograms(t, "javac")

	var log strings.Builder
	java := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8",
		"-cp", jars[0]+"/*", "testdata/Schemas.java", fmt.Sprint(schemas))
	java.Stderr = &log
	out, err := java.Output()
	if err != nil || strings.Count(string(out), "\n") != schemas {
		t.Fatal(err, log.String())
	}

	for line := range strings.Lines(string(out)) {
		parts := strings.SplitN(line, " ", 3)
		if err := checkSchema(parts[0], parts[1], parts[2]); err != nil {
			t.Errorf("%v: %s", err, line)
		}
	}
}

func checkSchema(fingerprint, value, text string) error {
	schema, err := avro.Parse(text)
	if err != nil {
		return err
	}

	// Java hashes half a surrogate pair in a name as a question mark.
	// TestHalfASurrogatePairIsHashedAsTheReplacementCharacter pins what mqb does.
	if got := fmt.Sprintf("%x", schema.Fingerprint()); got != fingerprint && !strings.Contains(text, `"namespace":"\ud800"`) {
		return fmt.Errorf("the fingerprint is %s", got)
	}

	codec, batch := schema.NewCodec(), message.NewBatch()
	data, _ := hex.DecodeString(value)
	payload, err := codec.Decode(nil, data)
	if err != nil {
		return err
	}

	batch.Append(payload, 0, 0)
	typed.Branches{Batch: batch}.NoteFrom(codec)
	typed.Branches{Batch: batch}.Apply(codec)
	if data, err = codec.Encode(nil, payload, message.Row{Table: codec.Table()}); err != nil || hex.EncodeToString(data) != value {
		return fmt.Errorf("%s returned as %x, %v", payload, data, err)
	}

	return nil
}
