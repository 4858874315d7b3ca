//go:build servers

package file

import "testing"

// The programs zstd and lz4 read what these tests write.

func TestCompressedAppendConformance(t *testing.T) {
	checkAppendConformance(t, []fileForm{{"json", "zstd"}, {"normal", "lz4"}})
}

func TestCompressedSinkConformance(t *testing.T) {
	checkSinkConformance(t, []fileForm{{"json", "zstd"}, {"csv", "zstd"}, {"normal", "lz4"}})
}

func TestAnExistingCompressedFileIsContinued(t *testing.T) {
	t.Parallel()
	checkExistingFileIsContinued(t, "zstd", "lz4")
}
