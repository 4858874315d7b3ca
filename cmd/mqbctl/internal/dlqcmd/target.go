package dlqcmd

import (
	"cmp"
	"context"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// dlqTarget has the flags that name a route without a cluster.
type dlqTarget struct {
	file string
	// uri, from, to and copyFilter describe a copy.
	uri, from, to, copyFilter string
	allCopies                 bool

	dataDir string
}

func (t *dlqTarget) check(name string, replays bool) error {
	_, statErr := os.Stat(name)
	switch {
	case t.uri != "" && (t.file != "" || name != ""):
		return dlqUsageError("--dlq names the dlq of a copy, so it excludes ROUTE and --file")
	case t.uri == "" && (t.to+t.from+t.copyFilter != "" || t.allCopies):
		return dlqUsageError("--to, --from, --copy-filter and --all-copies need --dlq")
	case t.uri != "" && replays && t.to == "":
		return dlqUsageError("replay --dlq needs --to with the DST of the copy")
	case t.copyFilter != "" && t.from == "":
		return dlqUsageError("--copy-filter needs --from")
	case t.uri+t.file+name == "":
		return dlqUsageError("name a ROUTE of the cluster, a route file with --file, or the dlq of a copy with --dlq")
	case t.uri+t.file == "" && t.dataDir != datadir.Default:
		return dlqUsageError("--data-dir needs --file or --dlq")
	case statErr == nil && slices.Contains([]string{".json", ".jsonl", ".yaml", ".yml"}, filepath.Ext(name)):
		return dlqUsageError("%s is a file: use --file for a route file, or --dlq for the dlq of a copy", name)
	}

	return nil
}

func (d *dlqCommands) withQueue(run func(ctx context.Context, queue letterQueue) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ctx, name, replays := cmd.Context(), strings.Join(args, ""), cmd.Name() == "replay"
		if err := d.check(name, replays); err != nil {
			return err
		}

		// A variable that a script has left empty must not select all letters.
		for _, flag := range []string{"id", "reason", "filter"} {
			if f := cmd.Flag(flag); f.Changed && (f.Value.String() == "" || f.Value.String() == "[]") {
				return dlqUsageError("--%s is empty", flag)
			}
		}

		if d.uri == "" && d.file == "" {
			cl, err := d.Connect()
			if err != nil {
				return err
			}
			defer cl.Close()

			return run(ctx, cl.DLQ(name))
		}

		queue, err := d.openLocalQueue(ctx, name, replays)
		if err != nil {
			return err
		}
		defer queue.Close()

		return api.DLQError(run(ctx, queue))
	}
}

func (d *dlqCommands) openLocalQueue(ctx context.Context, name string, replays bool) (*dlq.Queue, error) {
	log, _, err := d.NewLogger("")
	if err != nil {
		return nil, err
	}

	cfg := dlq.Config{AnyRoute: d.uri != "", ReplayConfig: actors.ReplayConfig{
		Registry: builtin.Registry(), RouteUID: "dlq", Series: "replay", LacksInput: d.uri != "" && d.from == "", Log: log,
		Env: connectors.Env{Node: "local", DataDir: d.dataDir, Budget: message.NewBudget(message.DefaultBudget), Scope: &connectors.Scope{}},
	}}
	if cfg.Spec, err = d.localSpec(cfg.Registry, name); err != nil {
		return nil, err
	}

	if replays {
		if err := d.prepareReplay(ctx, &cfg); err != nil {
			return nil, err
		}
	}

	return dlq.Open(cfg)
}

func (d *dlqCommands) localSpec(registry *connectors.Registry, name string) (*route.Spec, error) {
	if d.uri != "" {
		spec, err := route.Copy{
			Name: "copy", Source: cmp.Or(d.from, "static:unread"), Destination: cmp.Or(d.to, "null:"), Filter: d.copyFilter, DeadLetters: d.uri, LookupEnv: os.LookupEnv,
		}.Spec(registry)
		if err != nil {
			return nil, catalog.AsInvalid(err)
		}

		return spec, nil
	}

	fileName, text, err := d.ReadFile(d.file)
	if err != nil {
		return nil, err
	}

	routes, _, err := catalog.Explain(registry, text, fileName, codestep.Beside(d.file).LookupEnv, route.OverridesFrom(os.Environ()))
	if err != nil {
		return nil, err
	}

	names := lists.Map(routes, func(e catalog.Explanation) string { return e.Spec.Name })
	if name == "" && len(names) == 1 {
		return routes[0].Spec, nil
	}

	if at := slices.Index(names, name); at >= 0 {
		return routes[at].Spec, nil
	}

	return nil, dlqUsageError("name one of the routes of %s: %s", fileName, strings.Join(names, ", "))
}

// prepareReplay stands in for what a node knows about the route.
func (d *dlqCommands) prepareReplay(ctx context.Context, cfg *dlq.Config) error {
	spec := cfg.Spec
	if !datadir.KeepsPosition(spec, cfg.Registry) {
		dir, err := filepath.Abs(filepath.Join(d.dataDir, "replays"))
		if err != nil {
			return err
		}

		cfg.Store = (&url.URL{Scheme: "file", Path: dir}).String()
	}

	needsUID := spec.Outbox != nil || route.InboxTTL(spec, cfg.Registry) > 0
	for _, leg := range spec.Outputs() {
		needsUID = needsUID || leg.Endpoint.SinkCapabilities().Repeat == route.RepeatByName
		if f, ok := leg.Endpoint.Config.(*file.Config); ok && f.Stdout() {
			d.Out = d.Err
		}
	}

	if !needsUID || d.file == "" {
		return nil
	}

	// Parts, outboxes and keys of deduplication belong to the uid that the run gave the route.
	if !datadir.HasState(d.dataDir) {
		return &api.Error{Message: d.dataDir + " has no state of mqbctl run, which this output needs", Code: api.CodeNotFound, Hint: "use the --data-dir of the run"}
	}

	cat, closeState, err := datadir.Open(d.dataDir)
	if err != nil {
		return err
	}
	defer closeState()

	entry, err := cat.Get(ctx, spec.Name)
	cfg.RouteUID, cfg.Series = entry.Route.UID, entry.Route.Series
	spec.BindOutbox(entry.Route.UID)

	return err
}
