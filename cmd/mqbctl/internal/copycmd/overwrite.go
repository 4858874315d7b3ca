package copycmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/sequence"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// checkOverwrite refuses --overwrite if it has no file to replace, or could lose records.
func (o *copyOptions) checkOverwrite(spec *route.Spec, source route.SourceCapabilities) error {
	output, isFile := spec.Output.Config.(*file.Config)
	//advice:none it says why the flag is refused
	switch {
	case !o.overwrite:
	case !isFile || !output.OnePartition() || output.Stdout():
		return &api.Error{
			Message: "--overwrite needs a DST that is one local file", Code: api.CodeUsage,
			Hint: "to replace the rows of a SQL table, add load_mode=replace to DST; for parts or objects, name a new directory",
		}
	case o.resume || spec.ExistingParts == "skip":
		return usageError("--overwrite starts a new file, so it excludes --resume and --append")
	case o.Follow:
		return usageError("--overwrite replaces the file when the copy ends, so it needs --drain, --wait, --limit or --until")
	case consumesRecords(spec.Input, source):
		return usageError("--overwrite discards an unfinished file, and SRC would not deliver those records again (copy to a new file, and rename it)")
	case readsDatabaseFile(spec.Input, output.Path):
		return usageError("SRC and DST are the same file")
	}

	return nil
}

// consumesRecords reports whether a copy takes its records away from the next one.
func consumesRecords(input route.Endpoint, source route.SourceCapabilities) bool {
	if files, ok := input.Config.(*file.Config); ok {
		return files.Delete || files.MoveTo != ""
	}

	if inputs, ok := input.Config.(*sequence.Config); ok {
		for _, inner := range inputs.Endpoints {
			if consumesRecords(inner.Endpoint, inner.Capabilities) {
				return true
			}
		}
	}

	return !source.Previewable || source.StartsAtGroup
}

func readsDatabaseFile(input route.Endpoint, path string) bool {
	database, ok := input.Config.(*sqlx.Config)
	if !ok {
		return false
	}

	parsed, err := sqlite.Parse(database.URL, sqlite.Options{})
	if err != nil {
		return false // a server
	}

	from, _ := os.Stat(parsed.Path())
	to, _ := os.Stat(path)

	return os.SameFile(from, to)
}

// runOverwrite copies into a hidden file, which then replaces DST. It never resumes, so it keeps no state.
func runOverwrite(ctx context.Context, c *cli.App, o copyOptions, spec *route.Spec, registry *connectors.Registry, root string) error {
	output := spec.Output.Config.(*file.Config)
	replacement, err := file.Replace(output)
	if err != nil {
		return &api.Error{Message: err.Error(), Code: api.CodeFailed}
	}

	// The state is named after DST alone, so a copy with another SRC also removes that of a killed one.
	_, o.DataDir = datadir.FindCopy(root, "", output.Path, "")
	replacement.KeepsMode = !strings.Contains(o.to, "permissions=")
	result := &resultColumns{hasSteps: strings.Contains(o.from+o.to, "|")}
	registry = registry.WithSinks(replacement.WrapSink).WithSources(result.wrapSource)

	if err = os.RemoveAll(o.DataDir); err == nil {
		_, err = run.Execute(ctx, c, copyJob(c, o, spec, registry, false))
	}

	if err == nil {
		err = replacement.Commit(result.table())
	}

	cleanup := errors.Join(os.RemoveAll(o.DataDir), replacement.Close())
	if err == nil {
		return cleanup
	}

	failure := *api.AsError(err)
	failure.Hint = strings.TrimPrefix(failure.Hint+"; "+filepath.Clean(output.Path)+" is unchanged", "; ")

	return &failure
}

// resultColumns finds the columns for a file without records.
type resultColumns struct {
	hasSteps bool // they may change the columns

	mu      sync.Mutex
	sources []connectors.ResultSource
}

func (r *resultColumns) wrapSource(build connectors.NewSource) connectors.NewSource {
	return func(config any, site connectors.Site) (connectors.Source, error) {
		source, err := build(config, site)
		if found, ok := connectors.As[connectors.ResultSource](source); ok && !r.hasSteps {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.sources = append(r.sources, found)
		}

		return source, err
	}
}

func (r *resultColumns) table() *message.Table {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, source := range r.sources {
		if table := source.ResultTable(); table != nil {
			return table
		}
	}

	return nil
}
