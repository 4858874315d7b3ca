package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// completionTimeout is how long a user waits after pressing the tab key.
const completionTimeout = 800 * time.Millisecond

// nameLister lists the values of an argument; args are the arguments before it.
type nameLister func(ctx context.Context, cl *client.Client, args []string) ([]string, error)

// nameListers has the values by the argument's name in a command's usage, or by the
// name of a flag's value.
var nameListers = map[string]nameLister{
	"ROUTE":      routeNames,
	"NODE":       nodeNames,
	"GENERATION": generationNames,
	"PARTITION": func(ctx context.Context, cl *client.Client, args []string) ([]string, error) {
		return partitionNames(ctx, cl, strings.Join(args, ""))
	},
	"ROUTE/PARTITION": func(ctx context.Context, cl *client.Client, _ []string) ([]string, error) {
		v, err := cl.Leases(ctx, "")
		return lists.Map(v.Leases, func(l api.Lease) string { return l.Route + "/" + l.Partition }), err
	},
}

func routeNames(ctx context.Context, cl *client.Client, _ []string) ([]string, error) {
	v, err := cl.Routes(ctx)
	return lists.Map(v.Routes, func(r api.Route) string { return r.Name }), err
}

func nodeNames(ctx context.Context, cl *client.Client, _ []string) ([]string, error) {
	v, err := cl.Nodes(ctx)
	return lists.Map(v.Nodes, func(n api.Node) string { return n.Name }), err
}

func partitionNames(ctx context.Context, cl *client.Client, route string) ([]string, error) {
	v, err := cl.Leases(ctx, route)
	return lists.Map(v.Leases, func(l api.Lease) string { return l.Partition }), err
}

// addCompletions adds completions to the commands, based on their usage lines. Without an
// answer from the cluster in time, there are none.
func addCompletions(c *cli.App, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		addCompletions(c, sub)
	}

	var words []string
	for _, word := range strings.Fields(cmd.Use)[1:] {
		if word = strings.Trim(word, "[]()"); strings.HasPrefix(word, "-") {
			break // cobra completes flags
		}

		words = append(words, word)
	}

	switch {
	case len(words) > 0 && (words[0] == "FILE" || words[0] == "SRC"):
		// The shell completes files.
	case cmd.Runnable():
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			switch {
			case len(args) >= len(words):
				return nil, cobra.ShellCompDirectiveNoFileComp
			case words[len(args)] == "|":
				return nil, cobra.ShellCompDirectiveDefault // DST in the second form of the usage
			}

			return completeNames(cmd.Context(), c, nameListers[words[len(args)]], args)
		}
	}

	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		value, _ := pflag.UnquoteUsage(f)
		if list := nameListers[strings.ToUpper(value)]; list != nil {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
				route, _ := cmd.Flags().GetString("route")
				if route != "" {
					args = []string{route}
				}

				return completeNames(cmd.Context(), c, list, args)
			})
		}
	})
}

func completeNames(ctx context.Context, c *cli.App, list nameLister, args []string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if list == nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	if ctx == nil {
		ctx = context.Background()
	}

	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	cl, err := c.Connect()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer cl.Close()
	found, err := list(ctx, cl, args)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	return found, cobra.ShellCompDirectiveNoFileComp
}

func generationNames(ctx context.Context, cl *client.Client, args []string) ([]string, error) {
	v, err := cl.Versions(ctx, strings.Join(args, ""))
	return lists.Map(v.Versions, func(version api.RouteVersion) string { return fmt.Sprint(version.Generation) }), err
}
