package fileconfig

import (
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/route"
)

// MultilineConfig says which lines of a log are one record.
type MultilineConfig struct {
	FirstLine string        `yaml:"first_line" required:"true" doc:"A regular expression that matches the first line of each record, and no other line."`
	MaxLines  int           `yaml:"max_lines" default:"2000" min:"1" doc:"The most lines in a record. The rest becomes another record, as it does after max_record_bytes."`
	Wait      time.Duration `yaml:"wait" default:"2s" min:"1ms" doc:"How long the last record of a growing log waits for more lines. Later lines become another record. If mqb then crashes, one of several outputs may get the earlier lines twice."`
}

func (c *Config) checkMultiline(side route.Side) []error {
	switch {
	case c.Multiline == nil:
		return nil
	case side == route.Output:
		return []error{errors.New("multiline: has an effect only on an input")}
	case c.ContentFormat().Name() != format.Raw:
		return []error{errors.New("multiline: needs plain lines (set format: raw)")}
	}

	if _, err := regexp.Compile(c.Multiline.FirstLine); err != nil {
		return []error{fmt.Errorf("multiline.first_line: %w", err)}
	}

	return nil
}
