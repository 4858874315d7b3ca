package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/help"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/route"
)

func TestHelpFindsCommandsStepsAndEndpoints(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]struct{ has, lacks string }{
		"help mask":                    {"`with`: a string; default `****`\n    The text in place", "metrics"},
		"help step weak_join":          {"weak_join\n-----", "unpack\n"},
		"help input nats":              {"route that is exactly-once:\n\n    input:\n      nats:", "<!--"},
		"help kafka":                   {"`tls` (`mqbctl help configuration`)", "]("},
		"help filter":                  {"(docs/reference/routes.md#tombstones)", "]("},
		"help steps":                   {"Hide or remove fields\n    `drop`, `keep`", "Short form"},
		"help outputs":                 {"`qdrant`: Output only.", "Route keys"},
		"help expressions":             {"`or` or `||`\n    Example:", "```"},
		"help sync":                    {"For the input sync, see \"mqbctl help input sync\".", "Reference\n"},
		"help output sync":             {"Reference\n", "Usage:"},
		"help dlq":                     {"For the step dlq, see \"mqbctl help step dlq\".", "Short form"},
		"help kafak":                   {`did you mean "kafka"?`, "Usage:"},
		"help step maks":               {`did you mean "mask"?`, "Usage:"},
		"help input qdrant":            {`try "mqbctl help qdrant"`, "Reference\n"},
		"__complete help ma":           {"\nmask\n", "reset"},
		"__complete help step k":       {"\nkeep\n", "kafka"},
		"__complete help checkpoint r": {"reset\n", "mask"},
	} {
		got := mqbctl(t, "", strings.Fields(args)...)
		if got.code != 0 || !strings.Contains(got.out, want.has) || strings.Contains(got.out, want.lacks) {
			t.Errorf("%s: want %q and not %q, got exit code %d:\n%s", args, want.has, want.lacks, got.code, got.out)
		}
	}

	for _, command := range [][]string{nil, {"copy"}, {"dlq"}, {"checkpoint", "reset"}} {
		got, want := mqbctl(t, "", append([]string{"help"}, command...)...).out, mqbctl(t, "", append(command, "--help")...).out
		if want == "" || !strings.HasPrefix(got, want) {
			t.Errorf("help %v: got\n%s\nwant\n%s", command, got, want)
		}
	}
}

func TestHelpLosesNoCodeOfAPage(t *testing.T) {
	t.Parallel()
	pages, err := route.Document(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	code := regexp.MustCompile("`[^`\n]+`")
	for name, page := range map[string]string{"http": "connectors/http.md", "functions": "functions.md", "configuration": "configuration.md"} {
		got := mqbctl(t, "", "help", name).out
		for line := range strings.Lines(strings.ReplaceAll(pages[page], `\|`, "|")) {
			for _, want := range code.FindAllString(line, -1) {
				if line[0] != '#' && !strings.Contains(got, want) {
					t.Errorf("help %s lacks %s", name, want)
				}
			}
		}
	}
}

func TestHelpPrintsBothAStepAndAnEndpointWithOneName(t *testing.T) {
	t.Parallel()
	endpoint := null.Type()
	endpoint.Name, endpoint.Inputs, endpoint.Outputs = "mask", nil, nil

	var out strings.Builder
	root := &cobra.Command{Use: "mqbctl"}
	root.AddCommand(&cobra.Command{Use: "other"})
	root.SetHelpCommand(help.Command(builtin.Registry().With([]connectors.Type{endpoint}, nil)))
	root.SetArgs([]string{"help", "mask"})
	root.SetOut(&out)

	if err := root.Execute(); err != nil || !strings.Contains(out.String(), "keep_last") || !strings.Contains(out.String(), "keys of a route") {
		t.Errorf("got %v:\n%s", err, &out)
	}
}

func TestTheHelpShowsEachCommandInAGroup(t *testing.T) {
	t.Parallel()
	out := mqbctl(t, "", "--help").out
	_, others, _ := strings.Cut(out, "\nAdditional Commands:\n")
	others, _, _ = strings.Cut(others, "\n\n")

	ungrouped := regexp.MustCompile(`(?m)^  \w+`).FindAllString(others, -1)
	if got := strings.Join(ungrouped, ""); got != "  completion  help  version" {
		t.Errorf("these commands have no group: %q\n%s", got, out)
	}
}
