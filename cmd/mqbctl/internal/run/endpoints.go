package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v6"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/breaker"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// checkEndpoints lists the partitions of each input, so that the run knows when all are complete.
// It also checks that each output is reachable. An unreachable system is retried for
// --connect-timeout or the route's give_up_after. The run reports other errors of an
// output.
//
// If a route of the file listens, outputs aren't checked: they may call that route, which isn't
// running yet.
func (l *LocalRun) checkEndpoints(ctx context.Context, list []catalog.Explanation) error {
	checksOutputs := !slices.ContainsFunc(list, l.listens)
	for _, e := range list {
		if !e.Spec.Enabled {
			continue
		}

		if err := l.listInput(ctx, e.Spec); err != nil {
			return err
		}

		partitions := l.expected[e.Spec.Name]
		if len(partitions) == 0 && l.unlisted[e.Spec.Name] == nil && !e.Spec.IsDrainer() { // those of a drainer appear when its intake runs
			problem := "the input has no partitions"
			if f, ok := e.Spec.Input.Config.(*file.Config); ok {
				problem = "no file matches " + f.Path + " (check the pattern and the directory)"
			}

			fmt.Fprintf(l.Err, "warning: %s%s\n", l.routePrefix(e.Spec.Name), cli.SafeText(problem))
		}

		if err := CheckSingleFile(e.Spec, len(partitions)); err != nil {
			return err
		}

		// A check may create the folder of an output, whose name only the run knows.
		if schedule := e.Spec.Schedule; schedule != nil && schedule.ReadsAll && e.Spec.Output.SinkCapabilities().Repeat == route.RepeatByName {
			continue
		}

		if !checksOutputs || l.follow && e.Spec.IsDrainer() { // an outbox fills while its output is away
			continue
		}

		within := cmp.Or(l.Options.ConnectTimeout, e.Spec.GiveUpAfter)
		_, err := RetryUnreachable(ctx, l, e.Spec.Name, "output", within, func(ctx context.Context) (struct{}, error) {
			return struct{}{}, l.Registry.CheckOutputs(breaker.WithStart(ctx), e.Spec, l.env)
		})
		if err != nil && isUnreachable(err) {
			return endpointError(e.Spec.Name, "output", err)
		}
	}

	return nil
}

// listInput notes the partitions that a route must complete, and the part of its input that can't be listed.
func (l *LocalRun) listInput(ctx context.Context, spec *route.Spec) error {
	source, err := l.Registry.Source(spec, l.env)
	if err != nil {
		return err
	}
	defer source.Close()

	var partial *idle.PartialError
	listed, err := RetryUnreachable(ctx, l, spec.Name, "input", cmp.Or(l.Options.ConnectTimeout, spec.GiveUpAfter), func(ctx context.Context) ([]connectors.Partition, error) {
		listed, err := source.Partitions(ctx)
		partial, err = idle.SplitPartial(err)
		return listed, err
	})
	if err != nil {
		return endpointError(spec.Name, "input", err)
	}

	l.specs[spec.Name], l.expected[spec.Name] = spec, lists.Map(listed, func(p connectors.Partition) string { return p.ID })
	if delete(l.unlisted, spec.Name); partial != nil {
		l.unlisted[spec.Name] = partial
	}

	return nil
}

// failedListings returns the listings that keep partitions from starting. A folder may have become unreadable since
// listInput, and its files would then be expected forever. So a new error of that kind repeats listInput.
func (l *LocalRun) failedListings(ctx context.Context, node *host.Node) []lease.RouteStatus {
	return slices.DeleteFunc(node.FailedListings(), func(listing lease.RouteStatus) bool {
		spec, known := l.specs[listing.Route], l.unlisted[listing.Route]
		if spec == nil || listing.Cause.Kind != cause.Unread {
			return false
		}

		return l.follow || known != nil && strings.HasSuffix(listing.Error, known.Error()) || l.listInput(ctx, spec) == nil
	})
}

// unlistedError is the result of a run that has read all that it could list, or nil if that was everything.
func (l *LocalRun) unlistedError(s *Summary) error {
	var details []string
	for _, name := range slices.Sorted(maps.Keys(l.unlisted)) {
		details = append(details, l.routePrefix(name)+l.unlisted[name].Error())
	}

	if details == nil {
		return nil
	}

	s.Errors = append(s.Errors, details...)
	return &api.Error{Message: "some input was not read: " + strings.Join(details, "; "), Code: api.CodeFailed, Hint: l.Resume}
}

// routePrefix starts a warning about a route. The user of a copy has never seen the name of its route.
func (l *LocalRun) routePrefix(name string) string {
	if l.Hidden != "" {
		return ""
	}

	return "route " + name + ": "
}

// listens reports whether a route waits for clients.
func (l *LocalRun) listens(e catalog.Explanation) bool {
	input, ok := l.Registry.Endpoint(e.Spec.Input.Type)
	if !ok || !e.Spec.Enabled {
		return false
	}

	source := input.Source(e.Spec.Input.Config)
	return source.Locality == route.EveryNode && (l.follow || !source.EndsItself)
}

// CheckSingleFile checks an output that is a single file. Only one partition can append to it,
// since recovery after a crash truncates the file to the position of one partition. The
// file must also not be the input.
func CheckSingleFile(spec *route.Spec, partitions int) error {
	out, ok := spec.Output.Config.(*file.Config)
	if !ok || !out.OnePartition() {
		return nil
	}

	if partitions > 1 {
		dir, name := filepath.Split(out.Path)
		stem, ext, dot := strings.Cut(name, ".")
		if dot {
			ext = "." + ext
		}

		return &api.Error{
			Message: fmt.Sprintf("route %s: cannot write to %s: only one partition can append to a file, and the input has %d", spec.Name, out.Path, partitions),
			Code:    api.CodeInvalid,
			Hint:    fmt.Sprintf("write one file per partition with '%s%s-${partition}%s', or write part files (in a copy, end DST with /; in a route, set name_by: source_position)", dir, stem, ext),
		}
	}

	in, ok := spec.Input.Config.(*file.Config)
	if !ok {
		return nil
	}

	from, err := os.Stat(in.Path)
	if err != nil {
		return nil // a pattern, or an error that the run reports
	}

	if to, err := os.Stat(out.Path); err == nil && os.SameFile(from, to) {
		return &api.Error{Message: fmt.Sprintf("route %s: input %s and output %s are the same file", spec.Name, in.Path, out.Path), Code: api.CodeInvalid}
	}

	return nil
}

// endpointError adds the route and the side to an error. It also sets the code and the hint, since
// the default ones are about an unreachable cluster.
func endpointError(name, side string, err error) error {
	err = fmt.Errorf("route %s: %s: %w", name, side, err)
	if isUnreachable(err) {
		return &api.Error{Message: err.Error(), Code: api.CodeUnreachable, Hint: "check the address and that the server is running"}
	}

	if errors.Is(err, fs.ErrNotExist) {
		return &api.Error{Message: err.Error(), Code: api.CodeFailed, Hint: "check the path"}
	}

	return err
}

func isUnreachable(err error) bool {
	return connectors.Classify(err) == connectors.ClassConnection || errors.Is(err, context.DeadlineExceeded)
}

// silenceLimit is how long a retry may last before the user sees a warning.
const silenceLimit = 2 * time.Second

// RetryUnreachable calls ask until the system is reachable, for at most within. It returns the last
// error that shows a cause, in preference to a timeout.
func RetryUnreachable[T any](ctx context.Context, l *LocalRun, name, side string, within time.Duration, ask func(context.Context) (T, error)) (T, error) {
	deadline, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	log := l.Log.With("route", name, "side", side)
	pause := backoff.NewExponentialBackOff()
	pause.MaxInterval = silenceLimit // so that the last try is close to the deadline
	var last error
	started, warned := time.Now(), l.Level.Level() <= slog.LevelWarn
	v, err := wait.Retry(deadline, func() (T, error) {
		v, err := ask(deadline)
		if err != nil {
			if !isUnreachable(err) {
				return v, backoff.Permanent(err)
			}

			if last == nil || !isTimeout(err) {
				last = err
			}
		}

		return v, err
	}, backoff.WithBackOff(pause), backoff.WithMaxElapsedTime(within), backoff.WithNotify(func(err error, d time.Duration) {
		log.Warn("not reachable, retrying", "error", err, "in", d.Round(time.Millisecond))
		if !warned && time.Since(started)+d > silenceLimit {
			warned = true
			fmt.Fprintf(l.Err, "warning: %s%s: not reachable, retrying for %s: %s\n", l.routePrefix(name), side, within, l.BriefRecord(err.Error(), name))
		}
	}))
	switch {
	case err == nil || last == nil:
	case ctx.Err() != nil:
		err = connectors.Connection(fmt.Errorf("interrupted while it was not reachable: %w", last))
	case isUnreachable(err):
		err = connectors.Connection(fmt.Errorf("not reachable within %s: %w", within, last))
	}

	return v, err
}

// isTimeout reports whether err is a timeout of the context or of the network.
func isTimeout(err error) bool {
	var wait net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &wait) && wait.Timeout()
}
