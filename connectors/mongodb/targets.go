package mongodb

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/internal/db/loop"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/route"
)

// target is a collection that a run writes to.
type target struct {
	sink    *sink
	coll    *mongo.Collection
	encoder *encoder
	log     *slog.Logger
}

func (s *sink) openTarget(ctx context.Context, coll *mongo.Collection, claim connectors.Claim) (*target, error) {
	if err := s.createCollection(ctx, coll); err != nil {
		return nil, err
	}

	encoder, err := newEncoder(s.config, coll, claim)
	if err != nil {
		return nil, connectors.Permanent(s.wrapError("id_field", err), "")
	}

	if err := encoder.findExactFields(ctx, coll); err != nil {
		return nil, s.wrapError("list the indexes of "+coll.Name(), err)
	}

	return &target{sink: s, coll: coll, encoder: encoder, log: claim.Log}, nil
}

// maxNamespaceBytes is the limit for the names of a database and a sharded collection, with a dot between them.
const maxNamespaceBytes = 235

// compileCollection compiles the template in collection.
func (c *Config) compileCollection() (*destination.Template, error) {
	switch {
	case c.answers() || c.ReportOutcome:
		return nil, &route.ConfigError{Field: "collection", Msg: "takes no template with find, aggregate_query or report_outcome", Hint: "use a fixed name"}
	case slices.Contains([]string{"admin", "config", "local"}, c.Database):
		return nil, &route.ConfigError{Field: "collection", Msg: "takes no template in the server's own databases", Hint: "use another database"}
	}

	return tables.Compile("collection", c.Collection, destination.Rule{Forbidden: "$", MaxBytes: maxNamespaceBytes - len(c.Database) - 1})
}

func (c *Config) hasAutoKey() bool {
	return c.Key != nil && tables.IsAutoKey(*c.Key) && route.IsTemplate(c.Collection)
}

// collectionTemplate is what the runs of an output share if its collection is a template.
type collectionTemplate struct {
	names *destination.Template
	limit *destination.Limit
	taken []string
	loops loop.Watch
}

// newCollectionTemplate returns nil if the collection is fixed.
func newCollectionTemplate(c *Config, site connectors.Site) (*collectionTemplate, error) {
	if !route.IsTemplate(c.Collection) {
		return nil, nil
	}

	names, err := c.compileCollection()
	template := &collectionTemplate{names: names, limit: destination.NewLimit(c.MaxDestinations)}

	here, _ := dial.Hosts(c.URL)
	for _, other := range tables.OtherConfigs[*Config](site) {
		if there, _ := dial.Hosts(other.URL); here == there && other.Database == c.Database {
			template.taken = append(template.taken, cmp.Or(other.Collection, site.Spec.Name))
		}
	}

	return template, err
}

// LoopWatch implements loop.Watcher.
func (s *sink) LoopWatch() *loop.Watch {
	if s.template == nil {
		return nil
	}

	return &s.template.loops
}

// newTargets returns the collections of one run. wrap makes what the writer keeps of each.
func newTargets[T comparable](s *sink, db *mongo.Database, claim connectors.Claim, wrap func(*target) T) *tables.Set[T] {
	return &tables.Set[T]{
		Names: s.template.names.NewNames(claim.Identity(), s.template.limit), Taken: s.template.taken, HasAutoKey: s.config.hasAutoKey(),
		Open: func(ctx context.Context, name string, sourceKey []string) (none T, _ error) {
			opened, err := s.openNamed(ctx, db.Collection(name), sourceKey, claim)
			if err != nil {
				return none, err
			}

			return wrap(opened), nil
		},
	}
}

// openNamed opens a collection that the template has named.
func (s *sink) openNamed(ctx context.Context, coll *mongo.Collection, sourceKey []string, claim connectors.Claim) (*target, error) {
	config := *s.config
	config.Collection = coll.Name()
	if s.config.hasAutoKey() {
		if sourceKey == nil {
			return nil, tables.NoKeyError(coll.Name())
		}

		config.Key = &sourceKey
		if errs := slices.Concat(config.validateChanges(route.Output), config.validateVersion(route.Output)); len(errs) > 0 {
			return nil, tables.BadRecord("collection %s can't have the key %q: %v", coll.Name(), sourceKey, errs[0])
		}
	}

	named := &sink{client: client{config: &config, spec: s.spec, conn: coll.Database().Client()}, versions: s.versions}
	claim.Removals = claim.Removals.ForTable()
	if err := s.template.loops.CheckTable(ctx, named, claim.Removals.Output, claim.Log); err != nil {
		return nil, err
	}

	if err := claim.Gate(); err != nil {
		return nil, err
	}

	return named.openTarget(ctx, coll, claim)
}
