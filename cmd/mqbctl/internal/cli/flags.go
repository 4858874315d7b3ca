package cli

import (
	"fmt"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
)

// TimeFlag is a flag with a time. It keeps the text, because "2h" means another time in each run.
type TimeFlag struct {
	Text string    `json:"text"`
	Time time.Time `json:"time"`
}

// Set implements pflag.Value.
func (f *TimeFlag) Set(text string) (err error) {
	if f.Time, err = catalog.ParseTime(text, time.Now()); err != nil {
		return fmt.Errorf("%w: use %s", err, catalog.TimeForms)
	}

	f.Text = text
	return nil
}

func (f *TimeFlag) String() string { return f.Text }

// Type implements pflag.Value.
func (*TimeFlag) Type() string { return "time" }

// IsSet reports whether the flag was given.
func (f *TimeFlag) IsSet() bool { return f.Text != "" }

// Repeats reports whether the flag is left out, or says the same as in an earlier run.
func (f *TimeFlag) Repeats(earlier TimeFlag) bool {
	return !f.IsSet() || f.Text == earlier.Text || f.Time.Equal(earlier.Time)
}

// PositionUsage describes the flag --position.
const PositionUsage = "where a changed route continues: keep or earliest; or where new routes start too: a time such as 2026-03-01 (UTC) or 90m, or after-copies for the fail-back of a Kafka mirror"
