package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/oauth"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/typed/protobuf"
	"github.com/mqbridge/mqb/internal/typed/wire"
)

// maxReferences bounds the schemas that one schema refers to, also through others.
const maxReferences = 1000

// maxRegistered bounds the schemas that one step adds, since records may choose their subjects.
const maxRegistered = 2000

// Client has the schemas of one step. All partitions of its route on a node share it.
type Client struct {
	api
	cache *cache
	stop  context.CancelFunc
	// given has the schemas of the route, as they were when it started.
	given      map[*Choice]definition
	registered atomic.Int64
}

// entry is a schema with what the registry says about it.
type entry struct {
	*schema
	id   uint32
	guid string
	// rules are those of a data contract.
	rules []rule
}

func (a *answer) entryOf(compiled *schema) *entry {
	return &entry{schema: compiled, id: a.ID, guid: a.GUID, rules: slices.Concat(a.Rules.Domain, a.Rules.Encoding)}
}

// NewClient reads the files that the configuration names. It doesn't connect.
func NewClient(config *Config, site connectors.Site) (c *Client, err error) {
	c = &Client{api: api{config: config, site: site, tokens: oauth.NewClient()}, given: map[*Choice]definition{}}
	addresses, err := config.servers()
	if err != nil {
		return nil, err
	}

	for _, address := range addresses {
		if err := c.addServer(*address); err != nil {
			return nil, err
		}
	}

	if c.http, err = site.HTTPClient(config.TLS); err != nil {
		return nil, err
	}

	for _, choice := range []*Choice{&config.Choice, &config.Key.Choice} {
		if choice.isGiven() {
			if c.given[choice], err = choice.read(site.Spec.Access); err != nil {
				return nil, err
			}
		}
	}

	lifetime, stop := context.WithCancel(context.Background())
	c.cache, c.stop = newCache(lifetime), stop

	return c, nil
}

// Close ends all requests.
func (c *Client) Close() error {
	c.stop()
	c.http.CloseIdleConnections()

	return nil
}

// byID returns the schema of a message that was read before since.
func (c *Client) byID(ctx context.Context, id wire.ID, since time.Time) (*entry, error) {
	path := "/schemas/ids/"
	if id.Number == 0 {
		path = "/schemas/guids/"
	}

	return c.load(ctx, path+id.String(), freshness{missing: since})
}

func (c *Client) byVersion(ctx context.Context, subject, version string, wanted freshness) (*entry, error) {
	return c.load(ctx, subjectPath(subject)+"/versions/"+version, wanted)
}

// requireVersion is byVersion for a version that the route names.
func (c *Client) requireVersion(ctx context.Context, subject, version string) (*entry, error) {
	found, err := c.byVersion(ctx, subject, version, freshness{missing: time.Now()})
	if errors.Is(err, errNotFound) {
		return nil, fault.Permanent(fmt.Errorf("the registry has no version %s of subject %q", version, subject), "register it, or correct subject and version")
	}

	return found, err
}

// hasKeySubject reports whether the keys of a topic have a schema.
func (c *Client) hasKeySubject(ctx context.Context, topic string, since time.Time) (bool, error) {
	_, err := c.byVersion(ctx, topic+"-key", latest, freshness{missing: since})
	switch {
	case errors.Is(err, errNotFound):
		return false, nil
	case errors.Is(err, errForbidden):
		return false, fmt.Errorf("find out whether keys have a schema (keys: plain or keys: encoded avoids that): %w", err)
	}

	return err == nil, err
}

func (c *Client) load(ctx context.Context, path string, wanted freshness) (*entry, error) {
	return c.cache.get(ctx, path, wanted, func(ctx context.Context) (*entry, error) {
		found, err := c.call(ctx, path, nil)
		if err != nil {
			return nil, err
		}

		if known, _ := c.cache.lookUp(path); known.entry != nil && known.entry.id == found.ID {
			return known.entry, nil
		}

		var used dependencies
		if err := used.add(ctx, c, found.References); err != nil {
			return nil, err
		}

		compiled, err := c.config.compile(found.definition, used.list, nil)
		if err != nil {
			return nil, fault.Permanent(fmt.Errorf("the schema at %s can't be used: %w", path, err), "")
		}

		return found.entryOf(compiled), nil
	})
}

// dependencies collects all that a schema refers to.
type dependencies struct {
	list []dependency
	seen []Reference
	size int
}

func (d *dependencies) add(ctx context.Context, c *Client, references []Reference) error {
	for _, reference := range references {
		if slices.Contains(d.seen, reference) {
			continue
		}

		// Old messages still need a version that was deleted softly.
		found, err := c.call(sr.WithParams(ctx, sr.ShowDeleted), fmt.Sprintf("%s/versions/%d", subjectPath(reference.Subject), reference.Version), nil)
		if errors.Is(err, errNotFound) {
			return fault.Permanent(fmt.Errorf("a schema refers to version %d of subject %q, which the registry lacks", reference.Version, reference.Subject), "register it")
		} else if err != nil {
			return err
		}

		if d.seen, d.size = append(d.seen, reference), d.size+len(found.Text); len(d.seen) > maxReferences || d.size > maxSchemaBytes {
			return fault.Permanent(fmt.Errorf("a schema refers to more than %d others, or to more than %s", maxReferences, limit.Size(maxSchemaBytes)), "")
		}

		if err := d.add(ctx, c, found.References); err != nil {
			return err
		}

		d.list = append(d.list, dependency{reference.Name, found.Text})
	}

	return nil
}

// compileGiven returns the schema that the route gives for a role. It has no id.
func (c *Client) compileGiven(ctx context.Context, choice *Choice, role string) (*entry, error) {
	return c.cache.get(ctx, role, freshness{}, func(ctx context.Context) (*entry, error) {
		var used dependencies
		if err := used.add(ctx, c, choice.References); err != nil {
			return nil, err
		}

		compiled, err := choice.compileWith(c.config, c.site.Spec.Access, c.given[choice], used.list)
		if err != nil {
			return nil, fault.Permanent(err, "")
		}

		return &entry{schema: compiled}, nil
	})
}

// register returns the entry of a schema in a subject. It adds the schema if the route allows that.
func (c *Client) register(ctx context.Context, subject string, compiled *schema) (*entry, error) {
	key := fmt.Sprintf("%q %v %s", subject, compiled.References, compiled.Text)
	return c.cache.get(ctx, key, freshness{}, func(ctx context.Context) (_ *entry, err error) {
		posted := compiled.definition
		if compiled.protobuf != nil {
			known := map[string]Reference{}
			for _, reference := range compiled.References {
				known[reference.Name] = reference
			}

			if posted.References, err = c.registerImports(ctx, compiled, rootFile, known); err != nil {
				return nil, err
			}
		}

		found, err := c.findOrAdd(ctx, subject, &posted)
		if err != nil {
			return nil, err
		}

		return found.entryOf(compiled), nil
	})
}

// registerImports returns the references of a file. As with Confluent's serializers, the subject of an
// import is its path.
func (c *Client) registerImports(ctx context.Context, root *schema, name string, known map[string]Reference) (references []Reference, err error) {
	file, err := protobuf.Compile(name, root.readText)
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	for _, path := range file.Imports() {
		if _, isKnown := known[path]; !isKnown {
			if protobuf.IsBuiltIn(path) {
				continue
			}

			posted := definition{Text: root.texts[path], Type: typeProtobuf}
			if posted.References, err = c.registerImports(ctx, root, path, known); err != nil {
				return nil, err
			}

			found, err := c.findOrAdd(ctx, path, &posted)
			if err != nil {
				return nil, err
			}

			known[path] = Reference{Name: path, Subject: path, Version: found.Version}
		}

		references = append(references, known[path])
	}

	return references, nil
}

// findOrAdd looks first, since that needs no right to write.
func (c *Client) findOrAdd(ctx context.Context, subject string, posted *definition) (*answer, error) {
	found, err := c.call(ctx, subjectPath(subject), posted)
	if !errors.Is(err, errNotFound) {
		return found, err
	}

	if !c.config.Register {
		return nil, fault.Permanent(fmt.Errorf("subject %q doesn't have this schema", subject), "register it, or remove register: false")
	}

	if c.registered.Load() >= maxRegistered {
		return nil, fault.Permanent(fmt.Errorf("subject %q is new, and the step has registered %d schemas already", subject, maxRegistered), "check the template of the subject or the topic")
	}

	if found, err = c.call(ctx, subjectPath(subject)+"/versions", posted); err == nil && found.Version == 0 {
		found, err = c.call(ctx, subjectPath(subject), posted) // older registries answer with only the id
	}

	if errors.Is(err, errNotFound) {
		return nil, fault.Connection(fmt.Errorf("subject %q doesn't show the new schema yet", subject))
	} else if err == nil {
		c.registered.Add(1)
	}

	return found, err
}
