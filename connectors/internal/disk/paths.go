package disk

import (
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

func HashOf[T string | []byte](text T) string {
	h := fnv.New64a()
	h.Write([]byte(text))
	return fmt.Sprintf("%016x", h.Sum64())
}

// IsPipe reports whether a path names something that can be read only once: standard input, or an
// existing named pipe.
func IsPipe(path string) bool {
	if IsStdin(path) {
		return true
	}

	st, err := os.Stat(path)
	return err == nil && st.Mode()&os.ModeNamedPipe != 0
}

func IsStdin(path string) bool { return path == "-" || filepath.Clean(path) == "/dev/stdin" }

// stdoutPath is the path for standard output.
const stdoutPath = "-"

func IsStdout(path string) bool { return path == stdoutPath || path == "/dev/stdout" }

// IsStream reports whether the path leads to something that keeps no data: standard output, a pipe
// or a terminal.
func IsStream(path string) bool {
	if IsStdout(path) {
		return true
	}

	st, err := os.Stat(path)
	return err == nil && st.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice|fs.ModeSocket) != 0
}

// IsPattern reports whether a path is a pattern. Brackets and braces may be part of the name of an
// existing file. * and ? never are, so that a stray file named *.csv doesn't hide all others.
func IsPattern(name string) bool {
	if strings.ContainsAny(name, "*?") {
		return true
	}

	_, err := os.Stat(name)
	return err != nil && strings.ContainsAny(name, "[{")
}
