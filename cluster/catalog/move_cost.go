package catalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/resume/staleread"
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
	// reusesIDs means that the new records of these partitions would be dropped as repeats.
	reusesIDs bool
	// legsSkipRepeats means that each of several outputs keeps its own position.
	legsSkipRepeats bool
}

// MoveCost says which records a move would skip or repeat, in words that follow "This". value is that of SetPosition,
// or "" for a reset. Without partitions, the whole route moves. It changes nothing.
func (c *Catalog) MoveCost(ctx context.Context, name string, partitions []string, value string) (string, error) {
	entry, def, err := c.getDefinition(ctx, name)
	if err != nil {
		return "", err
	}

	cost, err := c.describeMove(ctx, entry, def, partitions, value)
	if err != nil || len(partitions) > 0 { // a single partition keeps its series, so states know its records
		return cost, err
	}

	for _, sentence := range c.describeRecount(def.Spec) {
		cost += ". The " + sentence
	}

	return cost, nil
}

func (c *Catalog) describeMove(ctx context.Context, entry Entry, def definition, partitions []string, value string) (string, error) {
	name := entry.Name
	whole := remedy.Partition{Spec: def.Spec}
	input := def.Spec.InputCapabilities()
	switch {
	case input.Resume != route.ResumeAtPosition:
		return "continues with the oldest record that the input still has", nil
	case value == "" && whole.ResetSkips():
		return remedy.Unknown.Skips(nameMoved(name, partitions)) + ", since the route starts " + input.Start, nil
	case value == "" && def.sink.Load && def.sink.Replaces:
		return remedy.ReplacesTable, nil
	}

	var claims []claim
	err := c.withStore(ctx, def.Spec, func(store checkpoint.Store) (err error) {
		claims, err = c.listClaims(staleread.Allow(ctx), store, entry)
		return err
	})
	if err != nil {
		return "", err
	}

	source, err := c.cfg.Registry.Source(def.Spec, c.cfg.Env)
	if err != nil {
		return "", err
	}
	defer source.Close()

	records := lists.Map(claims, func(cl claim) Checkpoint { return cl.Checkpoint })
	ctx, cancel := context.WithTimeout(withRecords(ctx, entry, records), countTimeout)
	defer cancel()

	var cost moveCost
	claims = slices.DeleteFunc(claims, func(cl claim) bool {
		return cl.Leg != route.LegOut || len(partitions) > 0 && !slices.Contains(partitions, cl.Partition)
	})
	if len(claims) < len(partitions) {
		return "", fmt.Errorf("route %s: partition %s: checkpoint %w", name, strings.Join(partitions, ", "), ErrNotFound)
	}

	for _, cl := range claims {
		c.addMove(ctx, &cost, def.Spec, source, cl, value)
	}

	if len(cost.replaced) == 1 {
		whole.ID = cost.replaced[0]
	}

	cost.legsSkipRepeats = len(partitions) > 0 && value != "" && def.isComposed()
	cost.reusesIDs = len(partitions) > 0 && (len(cost.replaced) > 0 && whole.DropsKnownIDs() || value == "" && whole.RestartReusesIDs())
	return cost.describe(whole, nameMoved(name, partitions)), nil
}

// addMove adds the cost of moving one partition.
func (c *Catalog) addMove(ctx context.Context, cost *moveCost, spec *route.Spec, source connectors.Source, cl claim, value string) {
	partition, err := c.localPartition(ctx, spec.Name, cl.Partition)
	if err == nil && value == "" && isReplaced(ctx, source, partition, cl.Record) {
		cost.replaced = append(cost.replaced, cl.Partition)
		return
	}

	value = cmp.Or(value, "earliest")
	from, to, isKnown := cl.Record.Position, message.Position{}, err == nil && cl.Err == nil && !cl.wentBack()
	if isKnown && !from.IsZero() {
		to, err = c.seek(ctx, spec, source, partition, value)
		isKnown = err == nil
	}

	switch {
	case !isKnown && value == "earliest":
		cost.repeated = remedy.Unknown
	case !isKnown:
		cost.skipped, cost.repeated = remedy.Unknown, remedy.Unknown
	case from.IsZero() && (value != "earliest" || spec.InputCapabilities().StartsAtGroup && cl.Record.Source != ""):
		cost.skipped = remedy.Unknown // nothing was written, but the offset of a group may be before the oldest record
	case to.Compare(from) > 0:
		cost.skipped = cost.skipped.Plus(countBetween(from, to))
	case to.Compare(from) < 0:
		// An input that has lost its end can't repeat that.
		if end, err := c.seek(ctx, spec, source, partition, "latest"); err == nil && end.Compare(from) < 0 {
			from = end
		}

		cost.repeated = cost.repeated.Plus(countBetween(to, from))
	}
}

// gapFinder is a source that finds its gaps only when it reads, as that of files does.
type gapFinder interface {
	HasGap(context.Context, connectors.Partition, checkpoint.Record) bool
}

// isReplaced reports whether a record belongs to an input that is gone.
func isReplaced(ctx context.Context, source connectors.Source, partition connectors.Partition, record checkpoint.Record) bool {
	if finder, ok := connectors.As[gapFinder](source); ok {
		return finder.HasGap(ctx, partition, record)
	}

	if record.Source == "" {
		return false
	}

	_, err := source.Identify(ctx, partition, record.Source)
	return connectors.Classify(err) == connectors.ClassGap
}

// countBetween returns the most records that can be between two positions.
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

	if m.reusesIDs {
		parts = append(parts, remedy.ReusedIDsCost)
	}

	if m.skipped != 0 {
		parts = append(parts, m.skipped.Skips(moved))
	}

	if m.repeated != 0 && m.legsSkipRepeats {
		parts = append(parts, "gives each output the records of "+moved+" that it lacks")
	} else if m.repeated != 0 {
		parts = append(parts, m.repeated.Repeats(moved))
	}

	if parts == nil {
		return "keeps the position, so all records before it count as written"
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
