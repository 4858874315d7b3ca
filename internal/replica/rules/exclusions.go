package rules

import (
	"reflect"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// The actions of an exclusion, and of the rule that ends one.
const actionExclude, actionCopy = "exclude", "copy"

func (r *Rule) isExclusion() bool {
	return r.hasColumn() && (r.Action == actionExclude || r.Action == actionCopy)
}

func (r *Rule) excludes() bool  { return r.hasColumn() && r.Action == actionExclude }
func (r *Rule) pattern() string { return r.Table + "." + r.Column }

// parseExclusions splits patterns as db.Matches does. It skips those without a column, which match nothing.
func parseExclusions(patterns []string, action string) (parsed []*Rule) {
	for _, pattern := range patterns {
		parts := strings.SplitN(pattern, ".", 3)
		if last := len(parts) - 1; last > 0 && parts[last] != "" {
			parsed = append(parsed, &Rule{Table: strings.Join(parts[:last], "."), Column: parts[last], Action: action})
		}
	}

	return parsed
}

// Excluding ends the exclusions with the copied patterns, and adds those with the excluded ones.
func (s Set) Excluding(excluded, copied []string) Set {
	return s.adding(parseExclusions(copied, actionCopy)).adding(parseExclusions(excluded, actionExclude))
}

// Inheriting adds the exclusions of a release that stored only their patterns. tables are its versions at a position.
func (s Set) Inheriting(patterns []string, tables []*db.Table, position db.Position) Set {
	missing := Set{Rules: parseExclusions(patterns, actionExclude)}.Without(s)
	if len(missing.Rules) == 0 {
		return s
	}

	for _, rule := range missing.Rules {
		rule.IsInherited = true
	}

	if position != "" { // masks may be ahead, and follow some renames twice
		s.Renamed = position
	}

	return s.adding(missing.Seeing(tables).Rules)
}

func (s Set) exclusions() []*Rule {
	return slices.DeleteFunc(slices.Clone(s.Rules), func(rule *Rule) bool { return !rule.excludes() })
}

// HasExclusions reports whether any rule leaves columns out.
func (s Set) HasExclusions() bool { return slices.ContainsFunc(s.Rules, (*Rule).excludes) }

// ExcludedPatterns returns the patterns of the exclusions.
func (s Set) ExcludedPatterns() []string { return lists.Map(s.exclusions(), (*Rule).pattern) }

// ExcludesAs reports whether two sets have the same exclusions, with the same reach.
func (s Set) ExcludesAs(other Set) bool {
	return reflect.DeepEqual(s.clone().exclusions(), other.clone().exclusions())
}

func (s Set) findExclusion(table *db.Table, column *db.Column) *Rule {
	for _, rule := range s.Rules {
		if rule.excludes() && rule.covers(table, column) {
			return rule
		}
	}

	return nil
}

// Excludes reports whether a column that a version lacks is still to be left out.
func (s Set) Excludes(table *db.Table, column db.ExcludedColumn) bool {
	return s.findExclusion(table, new(column.Column())) != nil
}

// ExcludesFrom reports whether an exclusion matches a table.
func (s Set) ExcludesFrom(table *db.Table) bool {
	return slices.ContainsFunc(s.Rules, func(rule *Rule) bool { return rule.excludes() && rule.matches(table) })
}

// Uses reports whether the exclusion with a pattern matches a column, or has followed a renamed collection.
func (s Set) Uses(pattern string, table *db.Table) bool {
	return slices.ContainsFunc(s.exclusions(), func(rule *Rule) bool {
		return rule.pattern() == pattern && (rule.matches(table) || isCollection(table) && len(rule.carriedPaths(table.Name)) > 0)
	})
}

// findExcluded returns the columns that an exclusion means, among those that a version lacks.
func (r *Rule) findExcluded(table *db.Table) []db.Column {
	return slices.DeleteFunc(lists.Map(table.Excluded, db.ExcludedColumn.Column), func(column db.Column) bool { return !r.isExclusion() || !r.means("", table, &column) })
}

// Revealed returns the excluded columns that a version has, since the source described it before it knew their names.
func (s Set) Revealed(table *db.Table) (names []string) {
	for i := range table.Columns {
		if s.findExclusion(table, &table.Columns[i]) != nil {
			names = append(names, columnName(table, i))
		}
	}

	return names
}

// Reveals reports whether the source must describe some tables again, after Seeing them.
func (s Set) Reveals(tables ...*db.Table) bool {
	return s.HasExclusions() && slices.ContainsFunc(tables, func(table *db.Table) bool {
		return len(s.Revealed(table)) > 0 || slices.ContainsFunc(s.Rules, func(rule *Rule) bool { return rule.lacksNameOf(table) })
	})
}
