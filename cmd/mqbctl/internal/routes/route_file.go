package routes

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/route"
)

// routeFile is a configuration with the variables and scripts that a node needs to read it.
type routeFile struct {
	api.File
	overrides []route.Override
	folder    *codestep.Folder
}

func readRouteFile(c *cli.App, path string) (routeFile, error) {
	name, text, err := c.ReadFile(path)
	if err != nil {
		return routeFile{}, err
	}

	f := routeFile{api.File{Name: name, Text: string(text), Env: map[string]string{}}, route.OverridesFrom(os.Environ()), codestep.Beside(path)}
	for _, o := range f.overrides {
		f.Env[o.Name] = o.Value
	}

	return f, nil
}

// lookupEnv keeps the variables that decoding asks for, so that no others are sent to a node.
// Variables are replaced before types are looked up, so this includes those of unknown types.
func (f routeFile) lookupEnv(name string) (string, bool) {
	value, ok := f.folder.LookupEnv(name)
	if ok {
		f.Env[name] = value
	}

	return value, ok
}

// needsNode reports whether only a node can judge a file, since it has a type that mqbctl lacks.
func (f routeFile) needsNode(err error) bool {
	invalid, ok := errors.AsType[*catalog.Invalid](err)
	if !ok || !slices.ContainsFunc(invalid.Problems, isUnknownType) {
		return false
	}

	// JSON would repair such text on its way, and the node would not see the error.
	isIntact := utf8.ValidString(f.Text)
	for _, value := range f.Env {
		isIntact = isIntact && utf8.ValidString(value)
	}

	return isIntact && len(f.Text) <= route.MaxFileBytes
}

func isUnknownType(err error) bool {
	problem, ok := errors.AsType[*route.ConfigError](err)
	return ok && problem.IsUnknownType()
}

// askTimeout limits the question to a node about a file that may only have a typo.
const askTimeout = 10 * time.Second

// explainOnNode lets a node check a file that has the errors local here. If the node doesn't
// answer, these errors are the result.
func explainOnNode(ctx context.Context, c *cli.App, f routeFile, local error) (api.Explanations, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var v api.Explanations
	cl, err := c.Connect()
	if err == nil {
		defer cl.Close()
		v, err = cl.Explain(ctx, f.File)
	}

	if failure := api.AsError(err); failure != nil && failure.Code != api.CodeInvalid {
		reason, _, _ := strings.Cut(failure.Message, "\n")
		return v, cli.WithHint(local, "your nodes may have types that mqbctl lacks, but asking one failed: "+reason)
	}

	c.Warn(v.Warnings)
	v.Warnings = nil
	return v, err
}
