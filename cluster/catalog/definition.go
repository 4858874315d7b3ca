package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// definition is a decoded route and its derived properties.
type definition struct {
	Spec *route.Spec
	// YAML is the spec as stored in the coordinator, with secrets in plain text.
	YAML     string
	inferred route.Inference
	sink     route.SinkCapabilities
	// ordinalMiddlewares are the middlewares that affect the ordinals of records.
	ordinalMiddlewares []route.Middleware
	// sessions are those that no other route may use.
	sessions []namedSession
	// source is what the input declares.
	source route.SourceCapabilities
	// usesInbox means that an output stores the ids of messages.
	usesInbox bool
}

// decodeFile decodes a file strictly and infers the guarantees of its routes. A route
// whose guarantee is weaker than required_delivery is an error (invariant 9).
func decodeFile(registry *connectors.Registry, file []byte, name string, env route.LookupEnv, overrides []route.Override) ([]definition, []string, error) {
	decoded, err := route.Decode(cmp.Or(name, "routes.yaml"), file, registry, route.Options{LookupEnv: env, Overrides: overrides})
	if err != nil {
		return nil, nil, AsInvalid(err)
	}

	out := make([]definition, 0, len(decoded.Routes))
	var problems []error
	holders := sessionHolders{}
	for _, spec := range decoded.Routes {
		def := newDefinition(registry, spec)
		if err := def.inferred.Meets(spec.RequiredDelivery); err != nil && !spec.IsDrainer() {
			problems = append(problems, fmt.Errorf("%s: route %s: %w", spec.Input.Where, spec.Name, err))
		}

		if err := holders.check(def); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", spec.Input.Where, err))
		}

		holders.add(def)
		out = append(out, def)
	}

	if len(problems) > 0 {
		return nil, nil, &Invalid{Problems: problems}
	}

	return out, decoded.Warnings, nil
}

func newDefinition(registry *connectors.Registry, spec *route.Spec) definition {
	def := definition{Spec: spec, YAML: spec.Normalized(), inferred: route.Infer(spec, registry), sink: route.OutputCapabilities(spec, registry)}
	def.sessions, def.source = sessionsOf(registry, spec), registry.DeclaredInput(spec).Source
	def.usesInbox = slices.ContainsFunc(spec.Outputs(), func(leg route.OutputLeg) bool { return route.UsesInbox(spec, leg, registry) })

	for _, middleware := range slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares) {
		middlewareType, ok := registry.Middleware(middleware.Type)
		if _, runsCode := middleware.Config.(codestep.Config); !ok || runsCode { // code is edited often, like a transform
			continue
		}

		if shape := middlewareType.Capabilities(middleware.Config).Shape; shape == route.ShapeSplit || shape == route.ShapeHold {
			def.ordinalMiddlewares = append(def.ordinalMiddlewares, route.Middleware{Type: middleware.Type, Config: middleware.Config})
		}
	}

	return def
}

// getDefinition returns a route with its decoded spec.
func (c *Catalog) getDefinition(ctx context.Context, name string) (Entry, definition, error) {
	entry, err := c.Get(ctx, name)
	if err != nil {
		return entry, definition{}, err
	}

	def, err := c.decodeStored(entry, entry.Route.Spec)
	return entry, def, err
}

// decodeStored decodes a spec of a stored route, with the defaults that the route keeps.
func (c *Catalog) decodeStored(entry Entry, text string) (definition, error) {
	spec, err := route.DecodeStored(entry.Name, text, c.cfg.Registry, entry.Route.HasFirstDefaults())
	if err != nil {
		return definition{}, fmt.Errorf("stored spec of route %s: %w", entry.Name, AsInvalid(err))
	}

	return newDefinition(c.cfg.Registry, spec), nil
}

// decodeNew decodes a normalized spec as that of a new route.
func (c *Catalog) decodeNew(name, text string) (definition, error) {
	return c.decodeStored(Entry{Name: name, Route: lease.Route{Format: lease.RouteFormat}}, text)
}

// withKey sets a key of a normalized spec.
func withKey(text, key, value string) string {
	lines := slices.DeleteFunc(strings.SplitAfter(text, "\n"), func(line string) bool { return strings.HasPrefix(line, key+":") })
	return strings.Join(lines, "") + key + ": " + value + "\n"
}

func AsInvalid(err error) error {
	if list, ok := errors.AsType[route.Errors](err); ok {
		return &Invalid{Problems: list.Unwrap()}
	}

	return &Invalid{Problems: []error{err}}
}

// positionChanges lists the changes that may give a position another meaning: another
// input, output or checkpoint store, or middlewares that number records differently.
func (d definition) positionChanges(next definition) []string {
	if d.sink.Direct && next.sink.Direct {
		return nil // the output keeps the position, and compares it with its source
	}

	var out []string
	if !d.Spec.Input.Same(&next.Spec.Input) && !d.hasNothingToKeep(next) {
		out = append(out, "the input changed")
	}

	if d.Spec.SharedStorage != next.Spec.SharedStorage {
		out = append(out, "shared_storage changed, which renames the partitions")
	}

	if !slices.EqualFunc(d.ordinalMiddlewares, next.ordinalMiddlewares, func(a, b route.Middleware) bool {
		return a.Type == b.Type && reflect.DeepEqual(a.Config, b.Config)
	}) {
		out = append(out, "the steps that split or hold records changed")
	}

	if !d.sameOutputs(next) {
		out = append(out, "the output changed")
	}

	if !d.sameStore(next) {
		out = append(out, "its checkpoint store changed")
	}

	return out
}

// hasNothingToKeep reports whether the input keeps its kind of partitions, and nothing that is stored depends on its settings.
func (d definition) hasNothingToKeep(next definition) bool {
	return d.Spec.Input.Type == next.Spec.Input.Type && d.source.Locality == next.source.Locality && d.isLive() && next.isLive()
}

// isLive reports whether the input gets only what is sent while it runs, as a listener or a feed does. If an
// inbox has the ids of its messages, those of a changed input could be taken for repeats.
func (d definition) isLive() bool {
	isLive := d.source.Resume == route.ResumeNever || d.source.Resume == route.ResumeByRedelivery && d.source.Callers
	return isLive && !d.usesInbox && !d.source.Sessions && !d.source.EndsItself && d.source.Locality != route.NodeLocal
}

// sameStore reports whether both specs have the same checkpoint store settings. A password may differ.
func (d definition) sameStore(next definition) bool {
	return withoutSecrets(d.Spec.CheckpointStore) == withoutSecrets(next.Spec.CheckpointStore) && d.Spec.Commit == next.Spec.Commit
}

// withoutSecrets returns the URL of a store for a comparison. route.MaskURL won't do for all of it: if
// the path or the query has an @, it also hides the host.
func withoutSecrets(store string) string {
	parsed, err := url.Parse(store)
	if err != nil {
		return store
	}

	if parsed.User != nil {
		parsed.User = url.User(parsed.User.Username())
	}

	parsed.RawQuery = route.MaskURL("?" + parsed.RawQuery)[1:]
	return parsed.String()
}

// sameOutputs reports whether each output that both specs have is the same. Outputs may be
// added or removed, but a single one must remain or come from the others.
func (d definition) sameOutputs(next definition) bool {
	before, after := d.Spec.Outputs(), next.Spec.Outputs()
	if (before[0].Through == nil) != (after[0].Through == nil) {
		return slices.ContainsFunc(before, func(old route.OutputLeg) bool {
			return slices.ContainsFunc(after, func(leg route.OutputLeg) bool { return old.Endpoint.Same(leg.Endpoint) })
		})
	}

	for _, leg := range after {
		if slices.ContainsFunc(before, func(old route.OutputLeg) bool { return old.Name == leg.Name && !old.Endpoint.Same(leg.Endpoint) }) {
			return false
		}
	}

	return true
}

func (d definition) isComposed() bool { return d.Spec.Outputs()[0].Through != nil }

func (d definition) hasTarget(target string) bool {
	return slices.ContainsFunc(d.Spec.Outputs(), func(leg route.OutputLeg) bool { return leg.Endpoint.TargetFingerprint() == target })
}

// keepsSingleOutput reports whether a single output becomes one of several, or the other way round. It
// may be tuned. The next run moves the position if that changes its store.
func (d definition) keepsSingleOutput(next definition) bool {
	if d.isComposed() {
		d, next = next, d
	}

	return !d.isComposed() && next.isComposed() && next.hasTarget(d.Spec.Output.TargetFingerprint())
}

// formerOutput returns lease.Route.FormerOutput for the next generation.
func (d definition) formerOutput(next definition, stored string) string {
	switch {
	case !next.isComposed():
		return ""
	case d.keepsSingleOutput(next):
		return d.Spec.Output.TargetFingerprint()
	}

	return stored
}
