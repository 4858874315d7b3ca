package aggregate

import (
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/middleware/state"
)

// Leftovers implements connectors.LeftoverLister. mqb never removes states, since other routes may read them.
func (s *stage) Leftovers() []connectors.Leftover {
	if place, _ := state.Parse(s.config.Store); place == state.Memory || s.config.Store == "" || s.config.ReadOnly {
		return nil
	}

	table := s.site.Spec.MaskText(describeTable(s.config.Store, s.stores.DefaultTable))

	return lists.Map(s.config.Entries, func(entry *Entry) connectors.Leftover {
		return connectors.Leftover{
			Kind: "aggregate states", Name: entry.Path.String() + " by " + entry.Key, Place: table,
			Advice: "a new route with this table counts on top of them, including the records that this route has counted but not written",
		}
	})
}

// describeTable returns the URL of a store with its table, and without login and options.
func describeTable(store, defaultTable string) string {
	place, _ := state.Parse(store)
	store, _, _ = strings.Cut(store, "?")
	if place == state.Local {
		return store + ", table " + defaultTable
	}

	scheme, rest, _ := strings.Cut(store, "://")
	parts := strings.SplitN(rest[strings.LastIndexByte(rest, '@')+1:], "/", 3)
	if len(parts) < 3 || parts[2] == "" {
		parts = append(parts[:min(len(parts), 2)], url.PathEscape(defaultTable))
	}

	return scheme + "://" + strings.Join(parts, "/")
}
