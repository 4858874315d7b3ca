package records

import (
	"os"
	"regexp"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Input has what all readers of one input share.
type Input struct {
	Config *fileconfig.Config
	Spec   *route.Spec
	Shared bool // all nodes mount the files
	IsPipe bool // read once and in order: standard input, a named pipe
	// QuietPeriod is how long an unfinished last record must stay unchanged until it counts
	// as finished, in a file that is known to be complete.
	QuietPeriod time.Duration
	// MinReadAhead is how many bytes must be left in the file to start reading ahead.
	MinReadAhead int64

	Budget *message.Budget
	keys   *crypt.Keys     // nil without encryption
	table  *message.Table  // describes the records of csv; nil for other formats
	turns  *message.Budget // counts the Parquet or Avro files that are being decoded

	firstLine *regexp.Regexp // nil without multiline

	ambiguousTable *message.Table // nil if the decimal sign is set; see decimalCheck
}

// NewInput prepares reading local files or a pipe.
func NewInput(cfg *fileconfig.Config, site connectors.Site) (*Input, error) {
	s := &Input{
		Config: cfg, Spec: site.Spec, Budget: site.Env.Budget, Shared: site.Spec.SharedStorage, IsPipe: disk.IsPipe(cfg.Path),
		QuietPeriod: 100 * time.Millisecond, MinReadAhead: minReadAhead,
	}

	memory := int64(message.DefaultBudget)
	if s.Budget != nil {
		memory = s.Budget.Size()
	}

	s.turns = message.NewBudget(max(memory/MemoryPerTurn, 1))

	return s, s.prepareDecoding()
}

// BytesAfter returns how many bytes of a file follow a position, or -1 if only a reader can tell.
func (s *Input) BytesAfter(name string, at Position) int64 {
	compression, err := s.Config.CompressionOf(name)
	if err != nil || s.IsPipe || (compression != compress.None || s.keys != nil) && at.Offset > 0 {
		return -1
	}

	info, err := os.Stat(name)
	if err != nil {
		return -1
	}

	return max(0, info.Size()-at.Offset)
}

// prepareDecoding derives what all readers share from the configuration.
func (s *Input) prepareDecoding() (err error) {
	s.table = s.Config.CellTable()
	if s.table != nil && !s.Config.CSV.DecimalComma && !s.Config.CSV.DecimalPoint {
		s.ambiguousTable = s.withAmbiguousPoint(nil)
	}

	if multiline := s.Config.Multiline; multiline != nil {
		if s.firstLine, err = regexp.Compile(multiline.FirstLine); err != nil {
			return err
		}
	}

	s.keys, err = s.Config.Encryption.Keys()
	return err
}
