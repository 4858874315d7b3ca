package mqb

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/route"
)

// Plugin adds types that routes can name. Each needs a name of its own. In a cluster, a node
// runs only routes whose types it has.
type Plugin struct {
	types *connectors.Registry
	err   error
}

// Types adds all inputs, outputs, middlewares and checkpoint stores of a registry.
// Types(builtin.Registry()) gives a node everything that mqbd has.
func Types(registry *connectors.Registry) Plugin { return Plugin{types: registry} }

// Advanced adds a connector that is written against package connectors. It can have partitions,
// transactions and parts. The built-in connectors are such types, for example file.Type().
func Advanced(t connectors.Type) (plugin Plugin) {
	defer recoverAs(&plugin.err) // With panics if a type contradicts itself
	return Types(connectors.NewRegistry(nil, nil).With([]connectors.Type{t}, nil))
}

// Registry returns the types of plugins, for example to check a file with route.Decode. It fails if two
// of them have the same name.
func Registry(plugins ...Plugin) (*connectors.Registry, error) {
	registry := connectors.NewRegistry(nil, nil)
	for _, plugin := range plugins {
		if plugin.types == nil {
			return nil, fmt.Errorf("plugins: %w", cmp.Or(plugin.err, errors.New("one of them is empty")))
		}

		var err error
		if registry, err = registry.Merge(plugin.types); err != nil {
			return nil, fmt.Errorf("plugins: %w", err)
		}
	}

	// A route without an output uses null.
	if _, ok := registry.Endpoint("null"); !ok {
		registry = registry.With([]connectors.Type{null.Type()}, nil)
	}

	return registry, nil
}

func recoverAs(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("%v", cause)
	}
}

// Option is a promise of a plugin that raises the guarantee of its routes. mqb can't check it.
type Option int

const (
	// Deterministic is for a [Handler] that gives the same result whenever it gets the same message.
	// Outputs that recognize repeats, such as parts and upserts, need that.
	Deterministic Option = iota + 1
	// Idempotent is for an [Output] that ignores a message whose [Message.ID] it has already stored.
	Idempotent
)

var pluginName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)

// checkPlugin finds the mistakes of a plugin's author before any route uses it. allowed is the
// only option of its kind.
func checkPlugin[C any](kind, name string, isNil bool, options []Option, allowed Option) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s %q: %w", kind, name, err)
		}
	}()

	switch config := reflect.TypeFor[C](); {
	case !pluginName.MatchString(name):
		return errors.New("a name begins with a letter, and has only letters, digits, _, - and dots")
	case isNil:
		return errors.New("its function is nil")
	case config.Kind() != reflect.Struct:
		return fmt.Errorf("its settings must be a struct, not %s", config)
	}

	for _, option := range options {
		if option != allowed {
			return errors.New("it has an option of another kind of plugin")
		}
	}

	defer recoverAs(&err) // SetDefaults panics at an invalid tag
	route.SetDefaults(new(C))
	return nil
}

func newConfig[C any]() any { return new(C) }
