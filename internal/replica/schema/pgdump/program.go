// Package pgdump runs pg_dump and pg_restore, and returns a schema as the entries of their archive.
package pgdump

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Program is a pg_dump with the pg_restore beside it.
type Program struct {
	dir   string
	major int
}

// versionedDirs are where Debian, Red Hat, Alpine, Homebrew and a build from source install the programs.
var versionedDirs = []string{
	"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/libexec/postgresql*", "/opt/homebrew/opt/postgresql*/bin", "/opt/homebrew/opt/libpq/bin", "/usr/local/pgsql/bin",
}

// Find returns a program that can read the source. It takes the major versions of both servers.
func Find(ctx context.Context, source, target int) (Program, error) {
	dirs := filepath.SplitList(os.Getenv("PATH"))
	for _, pattern := range versionedDirs {
		matches, _ := filepath.Glob(pattern)
		dirs = append(dirs, matches...)
	}

	return findIn(ctx, dirs, source, target)
}

// findIn prefers the target's version, then older ones. A newer one may write SQL that the target doesn't know.
func findIn(ctx context.Context, dirs []string, source, target int) (Program, error) {
	var usable []Program
	reason := "it is not installed"
	for _, dir := range dirs {
		program := Program{dir: dir}
		switch program.major = program.version(ctx, "pg_dump"); {
		case program.major == 0:
		case program.major < source:
			reason = fmt.Sprintf("the one in %s has version %d", dir, program.major)
		case program.version(ctx, "pg_restore") < program.major:
			reason = "the one in " + dir + " lacks its pg_restore"
		case program.major == target:
			return program, nil
		default:
			usable = append(usable, program)
		}
	}

	if len(usable) == 0 {
		return Program{}, fault.Permanent(fmt.Errorf("%w: --schema full needs pg_dump %d or later, and %s", db.ErrNoProgram, source, reason),
			fmt.Sprintf("install it, for example with the package postgresql-client-%d, or add its directory to PATH", max(source, target)))
	}

	return slices.MinFunc(usable, func(a, b Program) int {
		return cmp.Or(cmp.Compare(max(a.major, target), max(b.major, target)), cmp.Compare(b.major, a.major))
	}), nil
}

// version returns 0 for a program that can't run. Like os/exec, it never runs one from a relative directory of PATH.
func (p Program) version(ctx context.Context, name string) (major int) {
	if filepath.IsAbs(p.dir) {
		output, _ := p.run(ctx, nil, nil, name, "--version")
		_, _ = fmt.Sscanf(string(output), name+" (PostgreSQL) %d", &major)
	}

	return major
}

func (p Program) run(ctx context.Context, input []byte, variables []string, name string, args ...string) ([]byte, error) {
	var messages strings.Builder
	command := exec.CommandContext(ctx, filepath.Join(p.dir, name), args...) // #nosec G204 -- only commands run it, from the user's own PATH
	command.Env = slices.Concat(os.Environ(), variables, []string{"LC_ALL=C"})
	command.Stdin, command.Stderr = bytes.NewReader(input), &messages

	output, err := command.Output()
	if err != nil {
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("run %s: %w: %.1000s", command.Path, err, strings.Join(strings.Fields(messages.String()), " ")))
	}

	return output, nil
}
