package route

import "strings"

// FirstDefaultsKeeper is the config of a type whose defaults have changed since the first release, ec8e20a.
type FirstDefaultsKeeper interface {
	// KeepFirstDefaults gives a valid config the defaults of that release. Only its routes get the call.
	KeepFirstDefaults(first FirstDefaults)
}

// FirstDefaults tells a config which keys its user has set, and collects the defaults that it keeps.
// They never become part of the route's text, since nodes of the first release would refuse the keys.
type FirstDefaults struct {
	Side Side
	// InDLQ means that the endpoint gets dead letters.
	InDLQ bool

	source *node
	path   string
	kept   *[]string
}

// IsSet reports whether the route has a value for a key, such as csv.skip_rows.
func (f FirstDefaults) IsSet(key string) bool {
	current := f.source
	for name := range strings.SplitSeq(key, ".") {
		found := current.findEntry(name)
		if found == nil {
			return false
		}

		current = found.value
	}

	return current.kind != nullNode
}

// Keep sets the field of a key to its first default, unless the route has the key.
func (f FirstDefaults) Keep(key string, field *string, value string) {
	if !f.IsSet(key) {
		*field = value
		f.Note(key, value)
	}
}

// Note lists a default that the config has applied itself. key is the one that replaces it.
func (f FirstDefaults) Note(key, meaning string) {
	*f.kept = append(*f.kept, joinPath(f.path, key)+": "+meaning)
}

// DecodeStored is DecodeRoute for a route that may keep the defaults of the first release.
func DecodeStored(name, text string, types Types, hasFirstDefaults bool) (*Spec, error) {
	return decodeStored(name, text, types, nil, hasFirstDefaults)
}

// KeptDefaults lists the defaults of the first release that the route keeps, such as
// "output.sqlx.on_inexact: round".
func (s *Spec) KeptDefaults() []string { return s.keptDefaults }

func (d *decoder) keepFirstDefaults(config any, source *node, side Side, path string) {
	if keeper, ok := config.(FirstDefaultsKeeper); ok && d.hasFirstDefaults {
		keeper.KeepFirstDefaults(FirstDefaults{Side: side, InDLQ: d.dlqDepth > 0, source: source, path: path, kept: &d.keptDefaults})
	}
}
