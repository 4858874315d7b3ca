package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// minLackingRecords is how many records must lack a field before that is reported, unless they have a similar one.
const minLackingRecords = 10

// FieldWarnings returns the warnings of all routes that have some.
func (s *Snapshot) FieldWarnings() map[string]*wire.FieldWarnings {
	byRoute := map[string]*wire.FieldWarnings{}
	for name, reports := range s.fieldReports() {
		sum := lease.MergeFieldReports(reports)
		warnings := s.describeDropped(name, sum.Dropped)
		for _, field := range sum.Missing {
			if field.Records >= minLackingRecords || field.Records > 0 && field.Similar != "" {
				warnings = append(warnings, describeMissing(field))
			}
		}

		if warnings != nil {
			byRoute[name] = &wire.FieldWarnings{Warnings: warnings}
		}
	}

	return byRoute
}

// fieldReports has an empty report for a node that has read records of a route, and found all fields.
func (s *Snapshot) fieldReports() map[string][]lease.FieldReport {
	byRoute := map[string][]lease.FieldReport{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		reports := map[string]lease.FieldReport{}
		for _, partition := range s.Statuses[node].Partitions {
			if partition.Counters.Read > 0 {
				reports[partition.Route] = lease.FieldReport{}
			}
		}

		maps.Copy(reports, s.Statuses[node].Fields)
		for name, report := range reports {
			if stored := s.Routes[name]; report.UID == "" || report.UID == stored.UID && report.Generation == stored.Generation {
				byRoute[name] = append(byRoute[name], report)
			}
		}
	}

	return byRoute
}

// describeDropped returns a warning for each site. The fields are sorted by their sites.
func (s *Snapshot) describeDropped(route string, fields []lease.DroppedField) (warnings []wire.FieldWarning) {
	redactor := redact.Route{Spec: s.Routes[route].Spec}
	fields = slices.DeleteFunc(fields, func(field lease.DroppedField) bool { return field.IsFixed })

	for len(fields) > 0 {
		site, warning, counts := fields[0], wire.FieldWarning{Kind: wire.FieldDropped, Step: -1}, []string(nil)
		for ; len(fields) > 0 && fields[0].Leg == site.Leg && fields[0].Object == site.Object && fields[0].Hint == site.Hint; fields = fields[1:] {
			warning.Fields = append(warning.Fields, fields[0].Name)
			counts = append(counts, fmt.Sprintf("%q (%s)", fields[0].Name, wording.Count(fields[0].Records, "record")))
		}

		if s.isRedacted { // a template may have taken the name from a record
			site.Object = redactor.Cause(cause.Cause{Object: site.Object}).Object
		}

		subject, reason := "output", "it has no place"
		if site.IsInput {
			subject, warning.Step = "input", 0
		} else if site.Leg != "" && site.Leg != connectors.LegOut {
			subject += " " + site.Leg
		}

		if site.Object != "" {
			reason = "the " + site.Object + " has no column"
		}

		hint := cmp.Or(site.Hint, "see the log of the node, or remove the field with the step `drop`")
		warning.Cause = fmt.Sprintf("The %s drops fields for which %s: %s.", subject, reason, strings.Join(counts, ", "))
		warning.Next = strings.ToUpper(hint[:1]) + hint[1:] + ". Records that are already written stay as they are."
		warnings = append(warnings, warning)
	}

	return warnings
}

func describeMissing(field lease.MissingField) wire.FieldWarning {
	next := "Check its spelling, and whether an earlier step renames or removes it."
	if field.Similar != "" {
		next = fmt.Sprintf("Did you mean %q? Correct the route, and apply it.", field.Similar)
	}

	if field.IfOptional != "" {
		next += " If the field is optional, " + field.IfOptional + "."
	}

	return wire.FieldWarning{
		Kind: wire.FieldMissing, Fields: []string{field.Name}, Step: field.Step, Next: next,
		Cause: fmt.Sprintf("The step %s needs the field %q, which has not occurred in %s.", field.Type, field.Name, wording.Count(field.Records, "record")),
	}
}

// sideOf returns the check of a route's health to which the warning belongs.
func sideOf(w wire.FieldWarning) cause.Side {
	switch {
	case w.Kind == wire.FieldMissing:
		return cause.Step
	case w.Step == 0:
		return cause.Input
	}

	return cause.Output
}
