package positions

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// reset has the flags of mqbctl checkpoint reset.
type reset struct {
	*cli.App
	yes              bool
	partition, topic string
}

func resetCommand(c *cli.App) *cobra.Command {
	r := &reset{App: c}
	var dir string
	cmd := &cobra.Command{
		Use:   "reset ROUTE",
		Short: "Read the input of a route again from the start",
		Long: `Read the input of a route again from the start. Running partitions are stopped and
restart there. The command shows how many records that repeats or skips, and asks first.

Without --partition or --topic, all records are written again as a new series. A table keeps
its existing rows. A file or a directory of parts from an earlier series is refused,
unless the route has existing_parts: skip.`,
		Args: cli.ExactArgs(1),
		RunE: withPositions(c, &dir, func(cmd *cobra.Command, args []string, store positionStore) error {
			if cmd.Flags().Changed("topic") && r.topic == "" { // such as a variable that isn't set
				return &api.Error{Message: "the name of the topic is empty", Code: api.CodeUsage}
			}

			return r.run(cmd.Context(), store, args[0])
		}),
	}
	cmd.Flags().BoolVarP(&r.yes, "yes", "y", false, "don't ask for confirmation")
	cmd.Flags().StringVar(&r.partition, "partition", "", "only this `partition`")
	cmd.Flags().StringVar(&r.topic, "topic", "", "only the partitions of this `topic` of a Kafka input")
	cmd.Flags().StringVar(&dir, "data-dir", "", runDirUsage)
	cmd.MarkFlagsMutuallyExclusive("partition", "topic")
	return cmd
}

func (r *reset) run(ctx context.Context, store positionStore, route string) error {
	partitions, what, err := r.choosePartitions(ctx, store, route)
	if err != nil {
		return err
	}

	if partitions == nil {
		warnBeforeReset(ctx, r.App, store, route)
	}

	if !r.yes {
		fmt.Fprintln(r.Err, cli.SafeText(describeCost(ctx, store, route, api.CostRequest{Partitions: partitions})))
		if !r.Confirm("Reset " + what + "?") {
			return cli.NotConfirmed()
		}
	}

	if partitions == nil {
		partitions = []string{""}
	}

	var earlier api.Checkpoints
	for i, partition := range partitions {
		moved, err := store.ResetCheckpoints(ctx, route, partition)
		if err != nil && i > 0 {
			r.Warn([]string{cli.SafeText(fmt.Sprint("only these partitions were reset: ", partitions[:i]))})
		}

		if err != nil {
			return err
		}

		if i > 0 {
			moved.Checkpoints = append(earlier.Checkpoints, moved.Checkpoints...)
		}

		earlier = moved
	}

	return r.Print(earlier, func(w io.Writer) {
		fmt.Fprintln(w, "reset; earlier positions:")
		rows := lists.Map(earlier.Checkpoints, func(row api.Checkpoint) []string { return []string{row.Partition, row.Leg, row.Position, row.Series} })
		cli.WriteTable(w, "PARTITION LEG POSITION SERIES", rows)
	})
}

// choosePartitions returns the partitions that the flags name, or nil for the whole route. what names them in a question.
func (r *reset) choosePartitions(ctx context.Context, store positionStore, route string) (partitions []string, what string, err error) {
	switch {
	case r.partition != "":
		return []string{r.partition}, "route " + route + " partition " + r.partition, nil
	case r.topic == "":
		return nil, "route " + route, nil
	}

	all, err := store.Checkpoints(ctx, route)
	if err != nil {
		return nil, "", err
	}

	ofTopic := regexp.MustCompile(`^` + regexp.QuoteMeta(r.topic) + `-\d+$`)
	for _, record := range all.Checkpoints {
		if ofTopic.MatchString(record.Partition) && !slices.Contains(partitions, record.Partition) {
			partitions = append(partitions, record.Partition)
		}
	}

	if partitions == nil {
		return nil, "", &api.Error{Message: "route " + route + " has no position in topic " + r.topic, Code: api.CodeNotFound, Hint: "see mqbctl checkpoint show " + route}
	}

	return partitions, "topic " + r.topic + " of route " + route, nil
}
