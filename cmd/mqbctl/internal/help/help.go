// Package help has the command that prints the help of a command, or a page of the generated reference.
package help

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

// The kinds of types. Each can come before a name that has several meanings.
const step, input, output = "step", "input", "output"

// topic is a page, or a part of one.
type topic struct {
	name  string
	kinds []string // none unless it is a type
	page  string
	// heading begins the section of the topic. If it is empty, the topic is the top of the page.
	heading string
	// next begins the text after the topic. If it is empty, the topic continues to the end of the page.
	next string
}

func topicsOf(types route.Types) []topic {
	topics := []topic{
		{name: "steps", page: "middlewares.md", next: "\n## "},
		{name: "inputs", page: "configuration.md", heading: "## Endpoints\n", next: "\n## "},
		{name: "outputs", page: "configuration.md", heading: "## Endpoints\n", next: "\n## "},
		{name: "configuration", page: "configuration.md"}, {name: "expressions", page: "expressions.md"}, {name: "functions", page: "functions.md"},
	}

	for _, name := range types.MiddlewareNames() {
		topics = append(topics, topic{name: name, kinds: []string{step}, page: "middlewares.md", heading: "## `" + name + "`\n", next: "\n## `"})
	}

	for _, name := range types.EndpointNames() {
		t := topic{name: name, page: "connectors/" + name + ".md"}
		endpoint, _ := types.Endpoint(name)
		if endpoint.Source != nil {
			t.kinds = append(t.kinds, input)
		}

		if endpoint.Sink != nil {
			t.kinds = append(t.kinds, output)
		}

		topics = append(topics, t)
	}

	return topics
}

// find returns the topics that NAME or KIND NAME means. An input and an output with one name share their page.
func find(topics []topic, args []string) []topic {
	return slices.DeleteFunc(slices.Clone(topics), func(t topic) bool {
		switch len(args) {
		case 1:
			return t.name != args[0]
		case 2:
			return t.name != args[1] || !slices.Contains(t.kinds, args[0])
		}

		return true
	})
}

// Command returns the command help.
func Command(types route.Types) *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND | [step|input|output] NAME]",
		Short: "Help about any command, step, input or output",
		Long: `Print the help of a command, or the reference of a step, an input or an output.

The topics steps, inputs and outputs list the names. Further topics are expressions, functions and configuration.
If a name has several meanings, put step, input or output before it.`,
		Example: "  mqbctl help copy\n  mqbctl help steps\n  mqbctl help mask\n  mqbctl help input kafka",
		RunE:    func(cmd *cobra.Command, args []string) error { return run(cmd, types, args) },
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return namesAfter(cmd.Root(), topicsOf(types), args), cobra.ShellCompDirectiveNoFileComp
		},
	}
}

func run(cmd *cobra.Command, types route.Types, args []string) error {
	out, topics := cmd.OutOrStdout(), topicsOf(types)
	found := find(topics, args)

	if command, _, err := cmd.Root().Find(args); err == nil {
		command.InitDefaultHelpFlag()
		command.InitDefaultVersionFlag()
		err = command.Help()

		for _, t := range found {
			if len(t.kinds) > 0 {
				fmt.Fprintf(out, "\nFor the %s %s, see \"mqbctl help %[1]s %[2]s\".\n", t.kinds[0], t.name)
			}
		}

		return err
	}

	if len(found) == 0 {
		printUnknown(cmd, topics, args)
		return nil // as in all releases
	}

	pages, err := route.Document(types)
	if err != nil {
		return fmt.Errorf("make the reference: %w", err)
	}

	for i, t := range found {
		if i > 0 {
			fmt.Fprintln(out)
		}

		fmt.Fprint(out, terminalPage{path: t.page, width: widthOf(out)}.render(t.cut(pages[t.page])))
	}

	return nil
}

// cut returns the topic's part of its page.
func (t topic) cut(page string) string {
	text := page
	if t.heading != "" {
		_, text, _ = strings.Cut(page, "\n"+t.heading)
	}

	if t.next != "" {
		text, _, _ = strings.Cut(text, t.next)
	}

	return t.heading + text
}

func printUnknown(cmd *cobra.Command, topics []topic, args []string) {
	last := len(args) - 1
	advice := `"mqbctl help" lists the commands, and "mqbctl help steps" and "mqbctl help inputs" the other names`
	if other := find(topics, args[last:]); len(other) > 0 {
		advice = fmt.Sprintf("try \"mqbctl help %s\"", args[last])
	} else {
		advice = cmp.Or(wording.DidYouMean(args[last], namesAfter(cmd.Root(), topics, args[:last])), advice)
	}

	cmd.Printf("Unknown help topic %#q (%s)\n", args, advice)
}

// namesAfter returns the words that may follow args.
func namesAfter(root *cobra.Command, topics []topic, args []string) (names []string) {
	if parent, rest, err := root.Find(args); err == nil && len(rest) == 0 {
		for _, command := range parent.Commands() {
			if command.IsAvailableCommand() || command.Name() == "help" {
				names = append(names, command.Name())
			}
		}
	}

	for _, t := range topics {
		if len(args) == 0 || len(args) == 1 && slices.Contains(t.kinds, args[0]) {
			names = append(names, t.name)
		}
	}

	return slices.Compact(slices.Sorted(slices.Values(names)))
}

func widthOf(out io.Writer) int {
	const widest = 100
	_, columns := cli.WindowSize(out)

	return min(cmp.Or(columns, widest), widest)
}
