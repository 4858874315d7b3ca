package expr

import (
	"runtime"
	"strings"
	"testing"
)

// Hazard: a few KiB of a regular expression take hundreds of MiB.
func TestPatternsThatTakeMuchMemoryAreRefused(t *testing.T) {
	for _, pattern := range []string{
		strings.Repeat("x{1000}", 2000), strings.Repeat("x{1000}", 500), strings.Repeat(`(?:\pL{100}){10}`, 200), `(?:\pL{31}){31}(?:\pL{31}){31}`,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := CompileFilter(`a matches "` + pattern + `"`)
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), "the pattern ") {
			t.Errorf("%.20s…: %v", pattern, err)
		}

		if used := after.TotalAlloc - before.TotalAlloc; used > 32<<20 {
			t.Errorf("%.20s…: took %d MiB", pattern, used>>20)
		}
	}

	if _, err := CompilePattern(`^[\w.+-]{1,64}@(?:[a-z0-9-]{1,63}\.){1,8}[a-z]{2,63}$`); err != nil {
		t.Error(err)
	}
}
