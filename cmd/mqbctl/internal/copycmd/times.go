package copycmd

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
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/route"
)

// Times are --since and --until. They are part of the state of a copy, so that a resumed one has
// the same range in all partitions.
type Times struct {
	Since cli.TimeFlag `json:"since,omitzero"`
	Until cli.TimeFlag `json:"until,omitzero"`
}

const timesFile = "times.json"

func (t *Times) isSet() bool { return t.Since.IsSet() || t.Until.IsSet() }

func (t *Times) check(now time.Time) error {
	if err := catalog.CheckSince(t.Since.Time, now); err != nil {
		return usageError("--since %v", err)
	}

	if t.Until.IsSet() && !t.Since.Time.Before(t.Until.Time) {
		return usageError("--since %s is not before --until %s", catalog.FormatTime(t.Since.Time), catalog.FormatTime(t.Until.Time))
	}

	return nil
}

// describe says which times the flags came to.
func (t *Times) describe(now time.Time) string {
	text := "copying records"
	if t.Since.IsSet() {
		text += " at or after " + catalog.FormatTime(t.Since.Time)
	}

	if t.Since.IsSet() && t.Until.IsSet() {
		text += " and"
	}

	if t.Until.IsSet() {
		text += " before " + catalog.FormatTime(t.Until.Time)
	}

	if t.Until.Time.After(now) {
		text += "; that is in the future, and the copy doesn't wait for it"
	}

	return text
}

// prepareTimes takes the times of a resumed copy from its state in dir, and refuses a source without times.
func (o *copyOptions) prepareTimes(registry *connectors.Registry, spec *route.Spec, dir string) error {
	if o.resume && datadir.HasState(dir) {
		if err := o.times.Resume(dir); err != nil {
			if refused, ok := errors.AsType[*api.Error](err); ok {
				refused.Hint = remedy.CopyUnfinished(spec, refused.Hint)
			}

			return err
		}
	}

	switch {
	case !o.times.isSet():
		return nil
	case o.times.Until.IsSet() && o.drainGiven && !o.drain:
		return usageError("--until and --drain=false exclude each other")
	}

	if err := o.times.check(time.Now()); err != nil {
		return err
	}

	return catalog.CheckTimed(registry, spec)
}

// Resume takes the times of the copy whose state is in dir.
func (t *Times) Resume(dir string) error {
	var stored Times
	text, err := limit.ReadFile(filepath.Join(dir, timesFile), limit.SettingsBytes)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}

	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the times of this copy in %s: %w", dir, err)
	}

	switch {
	case !t.Since.Repeats(stored.Since):
		return refuseOtherTime("--since", stored.Since)
	case !stored.Until.IsSet():
	case !t.Until.Repeats(stored.Until):
		return refuseOtherTime("--until", stored.Until)
	default:
		t.Until = stored.Until
	}

	t.Since = stored.Since
	return nil
}

func refuseOtherTime(flag string, stored cli.TimeFlag) error {
	began := "without " + flag
	if stored.IsSet() {
		began = "with " + flag + " " + catalog.FormatTime(stored.Time)
	}

	return &api.Error{
		Message: "--resume: the copy began " + began, Code: api.CodeRefused,
		Hint: "leave out " + flag + " to continue it",
	}
}

// Save replaces the times in the state of a copy.
func (t *Times) Save(dir string) error {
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
func (t *Times) finish(dir string) error {
	if !t.Until.IsSet() {
		return nil
	}

	return (&Times{Since: t.Since}).Save(dir)
}

// WrapSource wraps the constructor of a source, so that its readers get the times.
func (t *Times) wrapSource(build connectors.NewSource) connectors.NewSource {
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
	claim.Times, claim.Start = s.times, resume.OnlySince
	return s.Source.Open(ctx, claim)
}

var _ connectors.SourceWrapper = (*timedSource)(nil)
