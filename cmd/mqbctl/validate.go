package main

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
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// explainFile checks a file without a cluster. If the file has types that mqbctl lacks and the user
// has named a server, that node checks it, and there is only the view. With isStrict, steps in the wrong
// order are an error instead of a warning.
func (c *cli) explainFile(ctx context.Context, path string, isStrict bool) (list []catalog.Explanation, view api.Explanations, err error) {
	f, err := c.readRouteFile(path)
	if err != nil {
		return nil, view, err
	}

	list, warnings, err := catalog.Explain(builtin.Registry(), []byte(f.Text), f.Name, f.lookupEnv, f.overrides)
	if err := checkStepOrder(list); err != nil && isStrict {
		return nil, view, err
	}

	switch {
	case !f.needsNode(err):
		c.warn(warnings)
		view = api.ExplainView(list, nil)
	case c.server == "":
		err = withHint(err, "if your nodes have types of their own, add --server ADDRESS to let a node check the file")
	default:
		view, err = c.explainOnNode(ctx, f, err)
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

// checkedRoute is the result of validate for one route.
type checkedRoute struct {
	Route     string `json:"route"`
	Guarantee string `json:"guarantee"`
	Input     string `json:"input,omitempty"`
	Output    string `json:"output,omitempty"`
}

// connectTimeout limits the connection check of one system.
const connectTimeout = 15 * time.Second

func (c *cli) validateCommand() *cobra.Command {
	var connect bool
	cmd := &cobra.Command{
		Use:   "validate FILE",
		Short: "Check a configuration file and show all errors",
		Long: `Check a configuration file and show all errors, without a cluster. With --connect,
also connect to its inputs and outputs. This changes nothing there.

If the file has types that only your nodes have, the node at --server checks it.`,
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			list, view, err := c.explainFile(cmd.Context(), args[0], true)
			if err != nil {
				return err
			}

			if connect && len(list) < len(view.Routes) {
				return &api.Error{Message: "--connect: the file is valid, but mqbctl cannot connect with types that only the nodes have", Code: api.CodeUsage, Hint: "leave out --connect"}
			}

			if err := c.checkFiles(list); err != nil {
				return err
			}

			list = slices.DeleteFunc(list, func(e catalog.Explanation) bool { return e.Spec.IsDrainer() }) // as in the view
			out := make([]checkedRoute, 0, len(view.Routes))
			var first error
			for i, r := range view.Routes {
				row := checkedRoute{Route: r.Route, Guarantee: r.Guarantee}
				if connect && list[i].Spec.Enabled {
					in, sink := c.checkInput(cmd.Context(), list[i].Spec), c.checkOutput(cmd.Context(), list[i].Spec)
					if outbox := list[i].Spec.Outbox; outbox != nil && sink == nil {
						sink = c.checkOutput(cmd.Context(), outbox.Drainer)
					}

					row.Input, row.Output = checkResult(in), checkResult(sink)
					first = cmp.Or(first, errors.Join(in, sink))
				}

				out = append(out, row)
			}

			if err := c.print(out, func(w io.Writer) { c.checkedTable(w, out, connect) }); err != nil {
				return err
			}

			if first == nil {
				return nil
			}

			code := api.CodeUnreachable
			if connectors.Classify(first) == connectors.ClassPermanent {
				code = api.CodeInvalid
			}

			return reportedError{&api.Error{Message: first.Error(), Code: code}}
		},
	}
	cmd.Flags().BoolVar(&connect, "connect", false, "also connect to the inputs and outputs")
	return cmd
}

// checkFiles checks the files that nodes will read. It warns about files that are
// missing here, since they may be on the nodes.
func (c *cli) checkFiles(list []catalog.Explanation) error {
	var errs []error
	for _, e := range list {
		missing, err := e.Spec.CheckFiles()
		c.warn(missing)
		if err != nil {
			errs = append(errs, err)
		}
	}

	if errs != nil {
		return &catalog.Invalid{Problems: errs}
	}

	return nil
}

func (c *cli) checkInput(ctx context.Context, spec *route.Spec) error {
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
		c.warn(warnings)
	}

	if err == nil {
		c.warnOfSingleFile(ctx, spec, s)
		err = c.warnOfSteps(ctx, spec, s)
	}

	return errors.Join(err, s.Close())
}

// warnOfSteps warns of steps that need something which the input lacks. It ends at the first step that edits
// the records, since that may add it.
func (c *cli) warnOfSteps(ctx context.Context, spec *route.Spec, source connectors.Source) error {
	for _, step := range slices.Backward(spec.Input.Middlewares) {
		if checker, ok := step.Config.(connectors.InputChecker); ok {
			warnings, err := checker.InputWarnings(ctx, source)
			if err != nil {
				return err
			}

			c.warn(lists.Map(warnings, func(warning string) string { return "route " + spec.Name + ": " + safeText(warning) }))
		}

		if step.Capabilities().Edits {
			break
		}
	}

	return nil
}

// warnOfSingleFile warns of a route that run would refuse, and that a cluster would run only in part. It lists the
// partitions only if reading the input changes nothing.
func (c *cli) warnOfSingleFile(ctx context.Context, spec *route.Spec, source connectors.Source) {
	if !builtin.Registry().DeclaredInput(spec).Source.Previewable {
		return
	}

	partitions, err := source.Partitions(ctx)
	if err != nil {
		return
	}

	if refusal, ok := errors.AsType[*api.Error](checkSingleFile(spec, len(partitions))); ok {
		c.warn([]string{strings.TrimSuffix(refusal.Message+"; "+refusal.Hint, "; ")})
	}
}

// checkOutput connects to the outputs and their dlqs. A run would open a dlq only for its
// first dead letter.
func (c *cli) checkOutput(ctx context.Context, spec *route.Spec) error {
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

func (c *cli) checkedTable(w io.Writer, list []checkedRoute, connect bool) {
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

	writeTable(w, header, rows)
	for _, r := range list {
		for _, side := range []struct{ name, checkResult string }{{"input", r.Input}, {"output", r.Output}} {
			if shortResult(side.checkResult) == failed {
				fmt.Fprintf(w, "\n%s %s: %s\n", safeText(r.Route), side.name, safeText(c.briefError(side.checkResult, r.Route)))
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

func (c *cli) explainCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "explain FILE",
		Short: "Explain the delivery guarantees of the routes in a file",
		Args:  exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			_, v, err := c.explainFile(cmd.Context(), args[0], false)
			if err != nil {
				return err
			}

			return c.print(v, func(w io.Writer) {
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
				}
			})
		},
	}
}
