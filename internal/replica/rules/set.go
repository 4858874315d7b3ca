package rules

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Set is the rules of a sync, as its target stores them. Its methods never change it.
type Set struct {
	Rules []*Rule `json:"rules"`
	// KeyID tells one key from another, without revealing it. It ends with foldingMark if hashes respect the
	// equality of their columns. A release that doesn't know the mark sees another key, and copies the tables again.
	KeyID string `json:"key_id,omitempty"`
	// Renamed is a position up to which the rules have followed the renames of a db.Renamer.
	Renamed db.Position `json:"renamed,omitempty"`
}

const foldingMark = "+"

// UnmarshalJSON also compiles the expression.
func (r *Rule) UnmarshalJSON(data []byte) error {
	type fields Rule
	if err := json.Unmarshal(data, (*fields)(r)); err != nil {
		return err
	}

	return r.compile()
}

// IsActive reports whether any rule filters, masks or excludes.
func (s Set) IsActive() bool { return slices.ContainsFunc(s.Rules, (*Rule).isActive) }

// EditsRows reports whether any rule filters or masks.
func (s Set) EditsRows() bool { return s.HasFilters() || s.HasMasks() }

// HasFilters reports whether the target may lack rows.
func (s Set) HasFilters() bool {
	return slices.ContainsFunc(s.Rules, func(rule *Rule) bool { return rule.filter != nil })
}

// HasMasks reports whether any rule changes values.
func (s Set) HasMasks() bool { return slices.ContainsFunc(s.Rules, (*Rule).hides) }

// HasReplacements reports whether a mask is an email address or a constant.
func (s Set) HasReplacements() bool {
	return slices.ContainsFunc(s.Rules, func(rule *Rule) bool { return rule.maskKind() == actionEmail || rule.maskKind() == constantPrefix })
}

// Active returns the rules that filter, mask or exclude.
func (s Set) Active() []*Rule {
	return slices.DeleteFunc(slices.Clone(s.Rules), func(rule *Rule) bool { return !rule.isActive() })
}

// NeedsKey reports whether a mask is a hash.
func (s Set) NeedsKey() bool {
	return slices.ContainsFunc(s.Rules, (*Rule).isHash)
}

// Without returns the rules that another set lacks.
func (s Set) Without(other Set) Set {
	s.Rules = slices.DeleteFunc(slices.Clone(s.Rules), func(rule *Rule) bool { return slices.ContainsFunc(other.Rules, rule.equals) })
	return s
}

// With adds the rules of the user. One with a known pattern replaces that rule, and all others stay.
func (s Set) With(settings Settings) (Set, error) {
	given, err := settings.Parse()
	if err != nil {
		return Set{}, fault.Permanent(err, "")
	}

	s = s.adding(given.Rules)
	switch {
	case !s.NeedsKey():
		s.KeyID = ""
	case len(settings.Key) >= minKeyBytes:
		if id := newHasher(settings.Key).keyID(); id != s.KeyID { // a copy from before the mark keeps its hashes
			s.KeyID = id + foldingMark
		}
	case s.KeyID != "":
		return Set{}, fault.Permanent(fmt.Errorf("the target has hashed columns: set %s to the key of the sync (in a route, mask_key)", KeyVariable), "")
	default:
		return Set{}, fault.Permanent(fmt.Errorf("a hash needs a key of at least %d characters: run export %s=$(openssl rand -hex 16), and keep it for later starts (in a route, set mask_key)",
			minKeyBytes, KeyVariable), "")
	}

	return s, nil
}

func (s Set) adding(given []*Rule) Set {
	s = s.clone()
	for _, rule := range given {
		if at := slices.IndexFunc(s.Rules, rule.hasPatternOf); at < 0 {
			s.Rules = append(s.Rules, rule)
		} else if !rule.equals(s.Rules[at]) {
			rule.inherit(s.Rules[at])
			s.Rules[at] = rule
		}
	}

	return s
}

// inherit takes the reach of a replaced rule. A new expression means the present names of the columns.
func (r *Rule) inherit(replaced *Rule) {
	if r.Reach = replaced.Reach; !r.hasColumn() {
		for _, columns := range r.Reach {
			clear(columns)
		}
	}
}

func (s Set) clone() Set {
	s.Rules = slices.Clone(s.Rules)
	for i, rule := range s.Rules {
		s.Rules[i] = new(*rule)
		s.Rules[i].Reach, s.Rules[i].Constants = map[string]map[string]string{}, maps.Clone(rule.Constants)
		for table, columns := range rule.Reach {
			s.Rules[i].Reach[table] = maps.Clone(columns)
		}
	}

	return s
}
