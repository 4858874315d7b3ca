// Package access limits what the routes of a node may touch: files, variables of
// its environment, and network addresses. Routes run with the rights of the node's
// account, but the person who applies a route may not own that account.
package access

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
)

// Rules are the limits of one node. A nil *Rules allows everything: it is for
// commands that run with the rights of the person who typed them. Rules never
// change and are safe for concurrent use.
type Rules struct {
	roots        []string
	secretDirs   []string
	private      []string
	certificates []string
	home         string
	variables    []string
	destinations []destination
}

// Options of New.
type Options struct {
	// FileRoots are the directories below which routes may name files.
	FileRoots []string
	// SecretDirs are the directories whose files ${secret:file:PATH} may read.
	SecretDirs []string
	// Private are files and directories of the node itself. No route may use them,
	// even below a root.
	Private []string
	// Certificates belong to the node and to the authorities it trusts. They are private,
	// except that routes may use them as certificates too.
	Certificates []string
	// Home is the home directory of the node's account, or "". Its hidden files hold credentials
	// and commands, so a root that contains it doesn't include them.
	Home string
	// Variables are names that ${env:NAME} may read, with * and ? as in a shell.
	Variables []string
	// Egress lists where routes may connect to: HOST, *.DOMAIN, an IP address or a
	// network such as 10.0.0.0/8, each with an optional :PORT. Without an entry they
	// may connect to everything but link-local addresses, where clouds hand out the
	// credentials of the machine.
	Egress []string
}

// New checks the options.
func New(o Options) (*Rules, error) {
	r := &Rules{
		roots:        slices.Clone(o.FileRoots),
		secretDirs:   withoutEmpty(o.SecretDirs),
		private:      withoutEmpty(o.Private),
		certificates: withoutEmpty(o.Certificates),
		home:         o.Home,
		variables:    slices.Clone(o.Variables),
	}

	for _, pattern := range r.variables {
		if _, err := path.Match(pattern, ""); err != nil {
			return nil, fmt.Errorf("variable %q: %w", pattern, err)
		}
	}

	for _, text := range o.Egress {
		d, err := parseDestination(text)
		if err != nil {
			return nil, err
		}

		r.destinations = append(r.destinations, d)
	}

	return r, nil
}

func withoutEmpty(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return path == "" })
}

// Denied says what a route may not do, and what would allow it. It is an
// fs.ErrPermission.
type Denied struct{ Reason, Hint string }

func (d *Denied) Error() string { return d.Reason + " (" + d.Hint + ")" }

// Is makes errors.Is(err, fs.ErrPermission) true.
func (d *Denied) Is(target error) bool { return target == fs.ErrPermission }

// IsDenied reports whether err comes from the rules. Trying again does not help then.
func IsDenied(err error) bool {
	var d *Denied
	return errors.As(err, &d)
}

// CheckVariable reports whether ${env:name} may be read.
func (r *Rules) CheckVariable(name string) error {
	if r == nil || slices.ContainsFunc(r.variables, func(pattern string) bool {
		ok, _ := path.Match(pattern, name)
		return ok
	}) {
		return nil
	}

	return &Denied{
		Reason: fmt.Sprintf("routes may not read the variable %s of a node", name),
		Hint:   fmt.Sprintf("write ${%s}, which mqbctl fills in when it sends the file, or start mqbd with --allow-env %s", name, name),
	}
}

type contextKey struct{}

// NewContext returns a context under which checkpoint stores are opened by these
// rules.
func NewContext(ctx context.Context, r *Rules) context.Context {
	return context.WithValue(ctx, contextKey{}, r)
}

// FromContext returns the rules of NewContext, nil if there are none.
func FromContext(ctx context.Context) *Rules {
	r, _ := ctx.Value(contextKey{}).(*Rules)
	return r
}
