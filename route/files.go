package route

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// FileChecker is a config with files that the nodes read when the route starts.
// Decoding does not need these files.
type FileChecker interface {
	// CheckFiles reads the files like a node. The error is fs.ErrNotExist if this
	// machine lacks one.
	CheckFiles() error
}

// CheckFiles checks the files that nodes read when the route starts. missing lists
// files that this machine lacks, which is not an error. err contains all other errors.
func (s *Spec) CheckFiles() (missing []string, err error) {
	var errs []error
	for _, m := range slices.Concat(s.Input.Middlewares, s.Output.nestedMiddlewares()) {
		c, ok := m.Config.(FileChecker)
		if !ok {
			continue
		}

		switch err := c.CheckFiles(); {
		case errors.Is(err, fs.ErrNotExist):
			missing = append(missing, fmt.Sprintf("%s: route %s: %s: %v on this machine: each node that runs the route needs it", m.Where, s.Name, m.Type, err))
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: route %s: %s: %w", m.Where, s.Name, m.Type, err))
		}
	}

	return missing, errors.Join(errs...)
}

// nestedMiddlewares returns the middlewares of an output, and of all branches and dlqs in it.
func (e *Endpoint) nestedMiddlewares() []Middleware {
	all := slices.Clone(e.Middlewares)
	if dlq := (OutputLeg{Endpoint: e}).DeadLetters(); dlq != nil {
		all = append(all, dlq.Middlewares...)
	}

	if request, ok := e.Config.(Requester); ok {
		all = append(all, request.Request().nestedMiddlewares()...)
	}

	if composed, ok := e.Config.(Composed); ok {
		for _, branch := range composed.Branches() {
			all = append(all, branch.Endpoint.nestedMiddlewares()...)
		}
	}

	return all
}

// ReadYAML parses any YAML text with the rules for configurations, but does not resolve
// variables. Mappings are map[string]any, lists []any, and scalars as in Ordered. The
// error is an Errors with locations in file.
func ReadYAML(file string, data []byte) (any, error) {
	d := &decoder{file: file}
	root := d.parseYAML(data)
	if root != nil {
		d.checkPlain(root, "")
	}

	if len(d.errs) > 0 {
		d.errs.sort()
		return nil, d.errs
	}

	return root.plainValue(), nil
}
