package copycheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mqbridge/mqb/internal/kafka/mirrorloop"
	"github.com/mqbridge/mqb/route"
)

// ErrRefused means that a route is not a copy that can be checked.
var ErrRefused = errors.New("can't be verified")

// brokerConfig is the config of Kafka.
type brokerConfig interface {
	CheckComparable(spec *route.Spec, side route.Side) error
}

// backupConfig is the config of an endpoint that can hold a backup.
type backupConfig interface {
	ChooseFaithful(side route.Side) *route.ConfigError
}

func isBackup(endpoint route.Endpoint) bool {
	_, ok := endpoint.Config.(backupConfig)
	return ok
}

func refuse(spec *route.Spec, format string, args ...any) error {
	return fmt.Errorf("route %s %w: %s", spec.Name, ErrRefused, fmt.Sprintf(format, args...))
}

// Refusal returns nil for a faithful mirror, backup or restore of Kafka without steps. It doesn't connect.
func Refusal(spec *route.Spec) error {
	const instead = "(verify a file that has only its input and one output)"
	switch {
	case spec.Outbox != nil:
		return refuse(spec, "it has an outbox %s", instead)
	case len(spec.Outputs()) != 1 || len(spec.Outputs()[0].Through) > 0:
		return refuse(spec, "it has several outputs %s", instead)
	case !spec.FaithfulCopy:
		return refuse(spec, "it has no faithful_copy, so its records aren't meant to stay the same")
	case isBackup(spec.Input) && isBackup(spec.Output):
		return refuse(spec, "neither side is Kafka")
	}

	if step := mirrorloop.ChangingStep(spec); step != "" {
		return refuse(spec, "its step %s may change or drop records", step)
	}

	if err := checkEndpoint(spec, spec.Input, route.Input); err != nil {
		return err
	}

	return checkEndpoint(spec, spec.Output, route.Output)
}

func checkEndpoint(spec *route.Spec, endpoint route.Endpoint, side route.Side) error {
	config, isBroker := endpoint.Config.(brokerConfig)
	if !isBroker && !isBackup(endpoint) {
		return refuse(spec, "its %s is %s, but only Kafka and its backups can be compared", side, endpoint.Type)
	}

	if isBroker {
		if err := config.CheckComparable(spec, side); err != nil {
			return refuse(spec, "%v", err)
		}
	}

	return nil
}

// RouteCheck is one check of a route.
type RouteCheck struct {
	Options
	// IsBackupOnly reads only the backup, so its Kafka may be gone.
	IsBackupOnly bool

	// These build the Source and the Sink of the route.
	NewSource, NewSink func() (io.Closer, error)
}

// Run masks secrets in its report and its error. If ctx ends, it also returns what it has found.
func (c RouteCheck) Run(ctx context.Context, spec *route.Spec) (Report, error) {
	if err := Refusal(spec); err != nil {
		return Report{}, err
	}

	spec, err := spec.WithSecrets()
	if err != nil {
		return Report{}, err
	}

	c.Route = spec.Name
	if isBackup(spec.Output) {
		c.Patience += spec.Roll.Age // a record waits that long for its part
	}

	report, err := c.run(ctx, spec)
	for _, findings := range [][]Finding{report.Differences, report.Skipped} {
		for i := range findings {
			findings[i].Text, findings[i].Advice = spec.MaskText(findings[i].Text), spec.MaskText(findings[i].Advice)
		}
	}

	if err == nil || errors.Is(err, ErrRefused) {
		return report, err
	}

	text := strings.ReplaceAll(err.Error(), "route "+spec.Name+": ", "")
	return report, fmt.Errorf("verify route %s: %s", spec.Name, spec.MaskText(text))
}

func (c RouteCheck) run(ctx context.Context, spec *route.Spec) (report Report, err error) {
	if c.IsBackupOnly && !isBackup(spec.Input) && !isBackup(spec.Output) {
		return report, refuse(spec, "it has no backup (remove --backup-only)")
	}

	if c.HasMoved && (c.IsBackupOnly || isBackup(spec.Output)) {
		return report, refuse(spec, "no producer writes to a backup (remove --moved)")
	}

	var sides []Side
	for _, side := range []struct {
		route.Endpoint
		open func() (io.Closer, error)
	}{{spec.Input, c.NewSource}, {spec.Output, c.NewSink}} {
		if c.IsBackupOnly && !isBackup(side.Endpoint) {
			continue
		}

		opened, err := side.open()
		if err != nil {
			return report, err
		}
		defer opened.Close()

		readable, ok := opened.(Side)
		if !ok {
			return report, refuse(spec, "a backup of the type %s can't be checked (a backup in an object store can, also with a file:// url)", side.Type)
		}

		sides = append(sides, readable)
	}

	if c.IsBackupOnly {
		return CheckBackup(ctx, sides[0], c.Options)
	}

	return Compare(ctx, sides[0], sides[1], c.Options)
}
