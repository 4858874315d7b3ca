package api

import (
	"fmt"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/text/wording"
)

const checkPanics = "panics"

// panicMemory is how long the doctor warns after a node's last panic.
const panicMemory = time.Hour

// panicChecks warns of a node that has recently recovered from a panic. survived is nil for an older release.
func panicChecks(node string, survived *actors.Panics) []Check {
	if survived == nil || survived.Last == "" || survived.Ago > panicMemory {
		return nil
	}

	total := 0
	for _, count := range survived.Counts {
		total += int(count)
	}

	detail := fmt.Sprintf("%s since its start, the last one %s ago in %s", wording.Count(total, "panic"), survived.Ago.Round(time.Second), survived.Last)
	return []Check{{VerdictWarn, checkPanics, node, detail, "find the stack in the log of the node, then fix your handler or report the bug"}}
}
