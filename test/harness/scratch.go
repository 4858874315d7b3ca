package harness

import (
	"cmp"
	"os"
)

// scratchDir is shared by all packages of one run of test/suite. Without that, as in benchmarks, it is "".
var scratchDir = os.Getenv("MQB_TEST_SCRATCH")

// newServerDir creates a directory with a short path, since that of a socket must be shorter than 108 bytes.
func newServerDir(name string) (string, error) {
	return os.MkdirTemp(cmp.Or(scratchDir, "/tmp"), "mqb-"+name+"-")
}
