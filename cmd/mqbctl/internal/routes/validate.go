package routes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/kafka/mirrorloop"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// explainFile checks a file without a cluster. If the file has types that mqbctl lacks and the user
// has named a server, that node checks it, and there is only the view. With isStrict, steps in the wrong
// order are an error instead of a warning.
func explainFile(ctx context.Context, c *cli.App, path string, isStrict bool) (list []catalog.Explanation, view api.Explanations, err error) {
	f, err := readRouteFile(c, path)
	if err != nil {
		return nil, view, err
	}

	list, warnings, err := catalog.Explain(builtin.Registry(), []byte(f.Text), f.Name, f.lookupEnv, f.overrides)
	if err := checkStepOrder(list); err != nil && isStrict {
		return nil, view, err
	}

	switch {
	case !f.needsNode(err):
		c.Warn(warnings)
		view = api.ExplainView(list, nil)
	case c.Server == "":
		err = cli.WithHint(err, "if your nodes have types of their own, add --server ADDRESS to let a node check the file")
	default:
		view, err = explainOnNode(ctx, c, f, err)
	}

	return list, view, err
}

func checkStepOrder(list []catalog.Explanation) error {
	var problems []error
	registry := builtin.Registry()
	for _, e := range list {
		if err := e.Spec.CheckStepOrder(registry); err != nil {
			problems = append(problems, err)
		}
	}

	if problems != nil {
		return &catalog.Invalid{Problems: problems}
	}

	return nil
}

// checkMirrors refuses two routes that mirror in opposite directions. The decoder doesn't, since a node must start with the
// routes that it has.
func checkMirrors(list []catalog.Explanation) error {
	specs := lists.Map(list, func(e catalog.Explanation) *route.Spec { return e.Spec })
	mirrors := mirrorloop.NewSet(specs)
	for _, spec := range slices.Backward(specs) {
		if err := mirrors.Check(spec); err != nil {
			return &catalog.Invalid{Problems: []error{fmt.Errorf("%s: route %s: %w (%s)", spec.Input.Where, spec.Name, err, mirrorloop.Hint)}}
		}
	}

	return nil
}

// checkedRoute is the result of validate for one route.
type checkedRoute struct {
	Route     string `json:"route"`
	Guarantee string `json:"guarantee"`
	Input     string `json:"input,omitempty"`
	Output    string `json:"output,omitempty"`
}

// connectTimeout limits the connection check of one system.
const connectTimeout = 15 * time.Second

// ValidateCommand returns mqbctl validate.
func ValidateCommand(c *cli.App) *cobra.Command {
	var connect bool
	cmd := &cobra.Command{
		Use:   "validate FILE",
		Short: "Check a configuration file and show all errors",
		Long: `Check a configuration file and show all errors, without a cluster. With --connect,
also connect to its inputs and outputs. This changes nothing there. An ok then
means that the server has accepted the login and the checks of that type. A run may
still lack a right that no check covers.

If the file has types that only your nodes have, the node at --server checks it.`,
		Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			list, view, err := explainFile(cmd.Context(), c, args[0], true)
			if err != nil {
				return err
			}

			if connect && len(list) < len(view.Routes) {
				return &api.Error{Message: "--connect: the file is valid, but mqbctl cannot connect with types that only the nodes have", Code: api.CodeUsage, Hint: "leave out --connect"}
			}

			if err := cmp.Or(checkMirrors(list), checkFiles(c, list)); err != nil {
				return err
			}

			list = slices.DeleteFunc(list, func(e catalog.Explanation) bool { return e.Spec.IsDrainer() }) // as in the view
			out := make([]checkedRoute, 0, len(view.Routes))
			var first error
			for i, r := range view.Routes {
				row := checkedRoute{Route: r.Route, Guarantee: r.Guarantee}
				if connect && list[i].Spec.Enabled {
					in, sink := checkInput(cmd.Context(), c, list[i].Spec), checkOutput(cmd.Context(), c, list[i].Spec)
					if outbox := list[i].Spec.Outbox; outbox != nil && sink == nil {
						sink = checkOutput(cmd.Context(), c, outbox.Drainer)
					}

					row.Input, row.Output = checkResult(in), checkResult(sink)
					first = cmp.Or(first, errors.Join(in, sink))
				}

				out = append(out, row)
			}

			if err := c.Print(out, func(w io.Writer) { checkedTable(c, w, out, connect) }); err != nil {
				return err
			}

			if first == nil {
				return nil
			}

			code := api.CodeUnreachable
			if connectors.Classify(first) == connectors.ClassPermanent {
				code = api.CodeInvalid
			}

			return cli.ReportedError{Err: &api.Error{Message: first.Error(), Code: code}}
		},
	}
	cmd.Flags().BoolVar(&connect, "connect", false, "also connect to the inputs and outputs")
	return cmd
}

// checkFiles checks the files that nodes will read. It warns about files that are
// missing here, since they may be on the nodes.
func checkFiles(c *cli.App, list []catalog.Explanation) error {
	var errs []error
	for _, e := range list {
		missing, err := e.Spec.CheckFiles()
		c.Warn(missing)
		if err != nil {
			errs = append(errs, err)
		}
	}

	if errs != nil {
		return &catalog.Invalid{Problems: errs}
	}

	return nil
}

func checkInput(ctx context.Context, c *cli.App, spec *route.Spec) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	s, err := builtin.Registry().Source(spec, localEnv())
	if err != nil {
		return err
	}

	err = s.Check(ctx)
	if err == nil {
		err = builtin.Registry().CheckLoad(ctx, spec, s)
	}

	if warner, ok := connectors.As[connectors.Warner](s); ok && err == nil {
		var warnings []string
		warnings, err = warner.Warnings(ctx)
		c.Warn(warnings)
	}

	if err == nil {
		warnOfSingleFile(ctx, c, spec, s)
		err = errors.Join(warnOfSteps(ctx, c, spec, s), checkLoops(ctx, c, spec, s))
	}

	return errors.Join(err, s.Close())
}

// warnOfSteps warns of steps that need something which the input lacks. It ends at the first step that edits
// the records, since that may add it.
func warnOfSteps(ctx context.Context, c *cli.App, spec *route.Spec, source connectors.Source) error {
	for _, step := range slices.Backward(spec.Input.Middlewares) {
		if checker, ok := step.Config.(connectors.InputChecker); ok {
			warnings, err := checker.InputWarnings(ctx, source)
			if err != nil {
				return err
			}

			c.Warn(lists.Map(warnings, func(warning string) string { return "route " + spec.Name + ": " + cli.SafeText(warning) }))
		}

		if step.Capabilities().Edits {
			break
		}
	}

	return nil
}

// warnOfSingleFile warns of a route that run would refuse, and that a cluster would run only in part. It lists the
// partitions only if reading the input changes nothing.
func warnOfSingleFile(ctx context.Context, c *cli.App, spec *route.Spec, source connectors.Source) {
	if !builtin.Registry().DeclaredInput(spec).Source.Previewable {
		return
	}

	partitions, err := source.Partitions(ctx)
	if _, err := idle.SplitPartial(err); err != nil {
		return
	}

	if refusal, ok := errors.AsType[*api.Error](run.CheckSingleFile(spec, len(partitions))); ok {
		c.Warn([]string{strings.TrimSuffix(refusal.Message+"; "+refusal.Hint, "; ")})
	}
}

// checkOutput connects to the outputs and their dlqs. A run would open a dlq only for its
// first dead letter.
func checkOutput(ctx context.Context, c *cli.App, spec *route.Spec) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if err := builtin.Registry().CheckOutputs(ctx, spec, localEnv()); err != nil {
		return err
	}

	return builtin.Registry().CheckDeadLetters(ctx, spec, localEnv())
}

// localNode names the node of run and copy. The names of node-local partitions
// contain it, so it must never change.
const localNode = host.Local

func localEnv() connectors.Env {
	return connectors.Env{Node: localNode, Budget: message.NewBudget(message.DefaultBudget)}
}

func checkResult(err error) string {
	if err != nil {
		return err.Error()
	}

	return "ok"
}

func checkedTable(c *cli.App, w io.Writer, list []checkedRoute, connect bool) {
	rows := make([][]string, 0, len(list))
	for _, r := range list {
		row := []string{r.Route, r.Guarantee}
		if connect {
			row = append(row, shortResult(r.Input), shortResult(r.Output))
		}

		rows = append(rows, row)
	}

	header := "ROUTE GUARANTEE"
	if connect {
		header += " INPUT OUTPUT"
	}

	cli.WriteTable(w, header, rows)
	for _, r := range list {
		for _, side := range []struct{ name, checkResult string }{{"input", r.Input}, {"output", r.Output}} {
			if shortResult(side.checkResult) == failed {
				fmt.Fprintf(w, "\n%s %s: %s\n", cli.SafeText(r.Route), side.name, cli.SafeText(c.BriefError(side.checkResult, r.Route)))
			}
		}
	}
}

const failed = "failed"

// shortResult shortens a result for a table.
func shortResult(verdict string) string {
	if verdict != "" && verdict != "ok" {
		return failed
	}

	return verdict
}

// ExplainCommand returns mqbctl explain.
func ExplainCommand(c *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "explain FILE",
		Short: "Explain the delivery guarantees of the routes in a file",
		Args:  cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			_, v, err := explainFile(cmd.Context(), c, args[0], false)
			if err != nil {
				return err
			}

			return c.Print(v, func(w io.Writer) {
				for i, r := range v.Routes {
					if i > 0 {
						fmt.Fprintln(w)
					}

					fmt.Fprintf(w, "%s: %s\n  steps: %s\n", r.Route, r.Guarantee, strings.Join(r.Steps, " → "))
					for _, branch := range r.Branches {
						fmt.Fprintf(w, "    %s\n", branch)
					}

					for _, line := range r.Text {
						fmt.Fprintf(w, "  %s\n", line)
					}

					if r.Schedule != "" {
						fmt.Fprintf(w, "  schedule: %s\n", r.Schedule)
					}

					if r.Outage != "" {
						fmt.Fprintf(w, "  in an outage of etcd: %s\n", r.Outage)
					}
				}
			})
		},
	}
}
