package logging_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

func TestALossIsShownOnceEvenIfTheLogIsOff(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	log := slog.New(logging.Notes(slog.DiscardHandler, &out)).With("route", "r")
	for range 2 {
		log.Warn("retrying")
		log.Warn("messages were dropped", logging.Loss)
	}

	if got := out.String(); got != "warning: messages were dropped\n" {
		t.Errorf("got %q", got)
	}
}
