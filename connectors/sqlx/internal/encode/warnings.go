package encode

import (
	"bytes"
	"fmt"
	"log/slog"
	"regexp"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Warnings remembers what the encoders of a run have logged. It is safe for concurrent use.
type Warnings struct {
	dropped connectors.DroppedLog

	mu        sync.Mutex
	ambiguous map[string]bool // by column
}

func (w *Warnings) logAmbiguous(log *slog.Logger, column, problem string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.ambiguous[column] {
		return
	}

	if w.ambiguous == nil {
		w.ambiguous = map[string]bool{}
	}

	w.ambiguous[column] = true
	log.Warn(fmt.Sprintf("column %q gets %s", column, problem), "column", column, logging.Surprise)
}

// spelledBytes matches how binary values begin in the CSV of PostgreSQL, DuckDB, pandas and Spark.
var spelledBytes = regexp.MustCompile(`^(.{0,8}\\x[[:xdigit:]]{2}|b'|\[[0-9A-F]{2} [0-9A-F]{2})`)

// findAmbiguity says how a column may misread a value, or returns "". Such values aren't refused, because
// the reading is right for many routes.
func (e *values) findAmbiguity(v colconv.Value, to *tableinfo.ColumnType) string {
	switch {
	case to.Is(message.TypeInterval) && e.converter.Target == message.SystemPostgres:
		if !v.From.HasUnit() && jsontext.IsNumber(v.Text) {
			return "numbers without a unit, which a plain interval reads as seconds (if they count something else, add the unit, as in \"90000 ms\")"
		}
	case to.IsBytes() && v.Type != message.TypeBytes && e.converter.Bytes != "hex" && e.converter.Bytes != "base64":
		if start := v.Text[:min(len(v.Text), 12)]; bytes.ContainsAny(start, `\'[`) && spelledBytes.Match(start) {
			return "texts that seem to spell bytes, and stores their characters (export them as hex or base64, and set bytes to that)"
		}
	}

	return ""
}
