package httpbulk

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// ChangeTarget implements route.ChangeApplier. A removal says delete in the metadata of its operation, so the
// output must read that.
func (c *Config) ChangeTarget() *route.ChangeTarget {
	template, err := route.CompileTemplate(c.Operation)
	if err != nil || c.Delete == nil || !slices.ContainsFunc(c.DeleteValues, func(value string) bool { return strings.EqualFold(value, "delete") }) {
		return nil
	}

	namespace, name, _ := template.Single()
	if namespace != "metadata" {
		return nil
	}

	return &route.ChangeTarget{
		Key:       lists.Map(c.changeKey(), func(field string) route.KeyPart { return route.KeyPart{Namespace: "payload", Name: field} }),
		Operation: name, NeedsWholeRows: c.requests.merge == nil, TruncateHint: c.truncateHint(),
	}
}

func (c *Config) truncateHint() string {
	switch {
	case c.onTruncate != "":
		return ""
	case c.dialect == nil:
		return "use DELETE instead"
	case len(c.target.fields()) > 0:
		return "use DELETE instead, and set on_truncate: fail"
	}

	return "set " + remedy.DeleteOnTruncate
}

// ChangeTarget implements route.ChangeApplier.
func (c *Elasticsearch) ChangeTarget() *route.ChangeTarget { return c.resolve().ChangeTarget() }

// ChangeTarget implements route.ChangeApplier.
func (c *Meilisearch) ChangeTarget() *route.ChangeTarget { return c.resolve().ChangeTarget() }

// ChangeTarget implements route.ChangeApplier.
func (c *Qdrant) ChangeTarget() *route.ChangeTarget { return c.resolve().ChangeTarget() }

// ChangeTarget implements route.ChangeApplier.
func (c *Typesense) ChangeTarget() *route.ChangeTarget { return c.resolve().ChangeTarget() }
