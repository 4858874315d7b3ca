//go:build servers

package differential

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// runMQBridge runs a route in mq-bridge.
func runMQBridge(t *testing.T, input, output string) {
	t.Helper()
	python := harness.PythonProgram(t, "mq-bridge-1.2.0", "python", "mq-bridge==1.2.0")
	spec := writeTemp(t, fmt.Appendf(nil, "routes:\n  job:\n    exit_on_empty: true\n    batch_size: 1000\n    input: {%s}\n    output: {%s}\n", input, output))
	if err := os.Rename(spec, spec+".yaml"); err != nil {
		t.Fatal(err)
	}

	runTool(t, python, "-c", "import sys, mq_bridge; mq_bridge.Route.from_file(sys.argv[1], 'job').run()", spec+".yaml")
}

//tier:soak
func TestEncryptedFilesAreThoseOfMQBridge(t *testing.T) {
	var lines []byte
	for i := range recordCount() {
		lines = fmt.Appendf(lines, "{\"id\":%d,\"name\":\"customer %d\"}\n", i, i*7919)
	}

	plain := writeTemp(t, lines)
	for compression, cipher := range map[string]string{"none": "xchacha20poly1305", "gzip": "aes256gcm", "zstd": "xchacha20poly1305", "lz4": "aes256gcm"} {
		keys := fmt.Sprintf("format: raw, compression: %s, encryption: {key: BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=, key_id: k1, cipher: %s}", compression, cipher)
		t.Run(compression, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			ours, theirs := fileEndpoint(filepath.Join(dir, "ours.enc"), keys), fileEndpoint(filepath.Join(dir, "theirs.enc"), keys)
			fromOurs, fromTheirs := filepath.Join(dir, "from-ours"), filepath.Join(dir, "from-theirs")

			runRoute(t, fileEndpoint(plain, "format: raw"), ours)
			runMQBridge(t, ours, fileEndpoint(fromOurs, "format: raw"))
			sameBytes(t, plain, fromOurs)

			runMQBridge(t, fileEndpoint(plain, "format: raw"), theirs)
			runRoute(t, theirs, fileEndpoint(fromTheirs, "format: raw"))
			sameBytes(t, plain, fromTheirs)
		})
	}
}
