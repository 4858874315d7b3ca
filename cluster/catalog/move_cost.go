package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/remedy"
	"github.com/mqbridge/mqb/internal/staleread"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// countTimeout limits the questions to an input about the cost of a move. After it, the cost has no number.
const countTimeout = 10 * time.Second

// moveCost adds up what a move does to several partitions.
type moveCost struct {
	skipped, repeated remedy.Count
	// replaced has the partitions whose input was created again.
	replaced []string
}

// MoveCost says which records a move would skip or repeat, in words that follow "This". value is that of SetPosition,
// or "" for a reset. Without partitions, the whole route moves. It changes nothing.
func (c *Catalog) MoveCost(ctx context.Context, name string, partitions []string, value string) (string, error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return "", err
	}

	whole := remedy.Partition{Spec: def.Spec}
	input := def.Spec.InputCapabilities()
	switch {
	case input.Resume != route.ResumeAtPosition:
		return "continues with the oldest record that the input still has", nil
	case value == "" && input.Start != "":
		return remedy.Unknown.Skips(nameMoved(name, partitions)) + ", since the route starts " + input.Start, nil
	}

	all, _, err := c.Checkpoints(staleread.Allow(ctx), name)
	if err != nil {
		return "", err
	}

	source, err := c.cfg.Registry.Source(def.Spec, c.cfg.Env)
	if err != nil {
		return "", err
	}
	defer source.Close()

	ctx, cancel := context.WithTimeout(withRecords(withDryRun(ctx, true), entry, all), countTimeout)
	defer cancel()

	var cost moveCost
	for _, cp := range all {
		if cp.Leg == route.LegOut && cp.Store == "" && (len(partitions) == 0 || slices.Contains(partitions, cp.Partition)) {
			c.addMove(ctx, &cost, def.Spec, source, cp, value)
		}
	}

	if len(cost.replaced) == 1 {
		whole.ID = cost.replaced[0]
	}

	return cost.describe(whole, nameMoved(name, partitions)), nil
}

// addMove adds the cost of moving one partition.
func (c *Catalog) addMove(ctx context.Context, cost *moveCost, spec *route.Spec, source connectors.Source, cp Checkpoint, value string) {
	partition, err := c.localPartition(ctx, spec.Name, cp.Partition)
	if err == nil && value == "" && cp.Record.Source != "" {
		if _, err := source.Identify(ctx, partition, cp.Record.Source); connectors.Classify(err) == connectors.ClassGap {
			cost.replaced = append(cost.replaced, cp.Partition)
			return
		}
	}

	isBack := value == "" || value == "earliest"
	if isBack {
		value = "earliest"
	}

	var to message.Position
	if err = errors.Join(err, cp.Err); err == nil {
		to, err = c.seek(ctx, spec, source, partition, value)
	}

	from := cp.Record.Position
	switch {
	case from.IsZero() && cp.Err == nil: // nothing was read, and the input may or may not start at its oldest record
		if value != "earliest" || spec.InputCapabilities().StartsAtGroup && cp.Record.Source != "" {
			cost.skipped = remedy.Unknown
		}
	case err != nil && isBack:
		cost.repeated = remedy.Unknown
	case err != nil:
		cost.skipped, cost.repeated = remedy.Unknown, remedy.Unknown
	case to.Compare(from) > 0:
		cost.skipped = cost.skipped.Plus(countBetween(from, to))
	case to.Compare(from) < 0:
		cost.repeated = cost.repeated.Plus(countBetween(to, from))
	}
}

func countBetween(earlier, later message.Position) remedy.Count {
	first, hasFirst := earlier.Number()
	last, hasLast := later.Number()
	if !hasLast || !hasFirst && !earlier.IsZero() {
		return remedy.Unknown
	}

	return remedy.Count(last - first)
}

func (m moveCost) describe(replaced remedy.Partition, moved string) string {
	var parts []string
	if len(m.replaced) > 0 {
		parts = append(parts, replaced.ReplacedCost())
	}

	if m.skipped != 0 {
		parts = append(parts, m.skipped.Skips(moved))
	}

	if m.repeated != 0 {
		parts = append(parts, m.repeated.Repeats(moved))
	}

	if parts == nil {
		return "neither loses nor repeats a record"
	}

	return strings.Join(parts, "; it also ")
}

// nameMoved is what a cost calls the partitions that move.
func nameMoved(route string, partitions []string) string {
	switch len(partitions) {
	case 0:
		return "route " + route
	case 1:
		return partitions[0]
	}

	return fmt.Sprintf("these %d partitions", len(partitions))
}
