package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/durable"
	"github.com/mqbridge/mqb/internal/limit"
	"github.com/mqbridge/mqb/route"
)

// timeFlag is a flag with a time. It keeps the text, because "2h" means another time in each run.
type timeFlag struct {
	Text string    `json:"text"`
	Time time.Time `json:"time"`
}

// Set implements pflag.Value.
func (f *timeFlag) Set(text string) (err error) {
	if f.Time, err = catalog.ParseTime(text, time.Now()); err != nil {
		return fmt.Errorf("%w: use %s", err, catalog.TimeForms)
	}

	f.Text = text
	return nil
}

func (f *timeFlag) String() string { return f.Text }

// Type implements pflag.Value.
func (*timeFlag) Type() string { return "time" }

func (f *timeFlag) isSet() bool { return f.Text != "" }

// repeats reports whether the flag is left out, or says the same as in an earlier run.
func (f *timeFlag) repeats(earlier timeFlag) bool {
	return !f.isSet() || f.Text == earlier.Text || f.Time.Equal(earlier.Time)
}

// copyTimes are --since and --until. They are part of the state of a copy, so that a resumed one has
// the same range in all partitions.
type copyTimes struct {
	Since timeFlag `json:"since,omitzero"`
	Until timeFlag `json:"until,omitzero"`
}

const timesFile = "times.json"

func (t *copyTimes) isSet() bool { return t.Since.isSet() || t.Until.isSet() }

func (t *copyTimes) check(now time.Time) error {
	if err := catalog.CheckSince(t.Since.Time, now); err != nil {
		return usageError("--since %v", err)
	}

	if t.Until.isSet() && !t.Since.Time.Before(t.Until.Time) {
		return usageError("--since %s is not before --until %s", catalog.FormatTime(t.Since.Time), catalog.FormatTime(t.Until.Time))
	}

	return nil
}

// describe says which times the flags came to.
func (t *copyTimes) describe(now time.Time) string {
	text := "copying records"
	if t.Since.isSet() {
		text += " at or after " + catalog.FormatTime(t.Since.Time)
	}

	if t.Since.isSet() && t.Until.isSet() {
		text += " and"
	}

	if t.Until.isSet() {
		text += " before " + catalog.FormatTime(t.Until.Time)
	}

	if t.Until.Time.After(now) {
		text += "; that is in the future, and the copy doesn't wait for it"
	}

	return text
}

// prepareTimes takes the times of a resumed copy from its state in dir, and refuses a source without times.
func (o *copyOptions) prepareTimes(registry *connectors.Registry, spec *route.Spec, dir string) error {
	if o.resume && hasState(dir) {
		if err := o.times.resume(dir); err != nil {
			return err
		}
	}

	switch {
	case !o.times.isSet():
		return nil
	case o.times.Until.isSet() && o.drainGiven && !o.drain:
		return usageError("--until and --drain=false exclude each other")
	}

	if err := o.times.check(time.Now()); err != nil {
		return err
	}

	return catalog.CheckTimed(registry, spec)
}

// resume takes the times of the copy whose state is in dir.
func (t *copyTimes) resume(dir string) error {
	var stored copyTimes
	text, err := limit.ReadFile(filepath.Join(dir, timesFile), limit.SettingsBytes)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}

	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the times of this copy in %s: %w", dir, err)
	}

	switch {
	case !t.Since.repeats(stored.Since):
		return refuseOtherTime("--since", stored.Since)
	case !stored.Until.isSet():
	case !t.Until.repeats(stored.Until):
		return refuseOtherTime("--until", stored.Until)
	default:
		t.Until = stored.Until
	}

	t.Since = stored.Since
	return nil
}

func refuseOtherTime(flag string, stored timeFlag) error {
	began := "without " + flag
	if stored.isSet() {
		began = "with " + flag + " " + catalog.FormatTime(stored.Time)
	}

	return &api.Error{
		Message: "--resume: the copy began " + began, Code: api.CodeRefused,
		Hint: "leave out " + flag + " to continue it, or start again with --no-resume",
	}
}

// save replaces the times in the state of a copy.
func (t *copyTimes) save(dir string) error {
	path := filepath.Join(dir, timesFile)
	if !t.isSet() {
		return os.RemoveAll(path)
	}

	text, err := json.Marshal(t)
	if err != nil {
		return err
	}

	temporary, err := durable.WriteTemp(dir, ".times-*", text, 0o600)
	if err != nil {
		return fmt.Errorf("store the times of this copy: %w", err)
	}

	return errors.Join(os.Rename(temporary, path), durable.SyncDir(dir))
}

// finish forgets Until after the copy has reached it. The next --resume may then choose another end.
func (t *copyTimes) finish(dir string) error {
	if !t.Until.isSet() {
		return nil
	}

	return (&copyTimes{Since: t.Since}).save(dir)
}

// wrapSource wraps the constructor of a source, so that its readers get the times.
func (t *copyTimes) wrapSource(build connectors.NewSource) connectors.NewSource {
	return func(config any, site connectors.Site) (connectors.Source, error) {
		source, err := build(config, site)
		if err != nil {
			return nil, err
		}

		return &timedSource{Source: source, times: connectors.TimeRange{Since: t.Since.Time, Until: t.Until.Time}}, nil
	}
}

type timedSource struct {
	connectors.Source
	times connectors.TimeRange
}

// Unwrap is for connectors.As.
func (s *timedSource) Unwrap() connectors.Source { return s.Source }

// Open implements connectors.Source.
func (s *timedSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	claim.Times = s.times
	return s.Source.Open(ctx, claim)
}
