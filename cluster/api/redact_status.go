package api

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

// redact replaces all that connectors have put into the statuses. Views build their sentences from these texts, so
// this comes before any view. The reasons in Unplaced are the scheduler's own.
func (s *Snapshot) redact() {
	s.isRedacted = true
	byName, byUID := map[string]*statusRedactor{}, map[string]*statusRedactor{}
	for name, stored := range s.Routes {
		byName[name] = &statusRedactor{spec: stored.Spec}
		byUID[stored.UID] = byName[name]
	}

	deleted := new(statusRedactor)
	redactPartition := func(p lease.PartitionStatus) lease.PartitionStatus {
		return cmp.Or(byName[p.Route], deleted).redactPartition(p)
	}

	for node, status := range s.Statuses {
		status.Partitions, status.Idle = mapList(status.Partitions, redactPartition), mapList(status.Idle, redactPartition)
		status.Routes = mapList(status.Routes, func(r lease.RouteStatus) lease.RouteStatus {
			return cmp.Or(byName[r.Route], deleted).redactProblem(r)
		})
		status.Listings = nil
		s.Statuses[node] = status
	}

	for key, totals := range s.totals {
		totals.Cause = cmp.Or(byUID[key.route], deleted).redactCause(totals.Cause)
		s.totals[key] = totals
	}
}

// redactRuns and redactStatuses prepare statuses for the metrics, which don't show the configuration either.
func redactRuns(runs []actors.Run) []actors.Run {
	return mapList(runs, func(run actors.Run) actors.Run {
		run.Status = new(statusRedactor).redactPartition(run.Status)
		return run
	})
}

func redactStatuses(statuses []lease.PartitionStatus) []lease.PartitionStatus {
	return mapList(statuses, new(statusRedactor).redactPartition)
}

// statusRedactor redacts the statuses of one route.
type statusRedactor struct {
	// spec is the configuration, if the client may see it.
	spec      string
	specWords []string
}

func (r *statusRedactor) redactPartition(p lease.PartitionStatus) lease.PartitionStatus {
	p.Cause, p.Position = r.redactCause(p.Cause), redactPosition(p.Position)
	p.Legs = mapList(p.Legs, func(leg lease.LegStatus) lease.LegStatus {
		leg.Position = redactPosition(leg.Position)
		return leg
	})
	if p.Error != "" {
		p.Error = summarizeCause(p.Cause)
	}

	return p
}

func (r *statusRedactor) redactProblem(problem lease.RouteStatus) lease.RouteStatus {
	problem.Cause = r.redactCause(problem.Cause)
	problem.Error = summarizeCause(problem.Cause)
	return problem
}

// objectNouns are the words with which connectors say what kind of thing an Object is.
var objectNouns = strings.Fields("bucket checkpoint collection column consumer database exchange file group id index method or path queue record schema " +
	"stream subject table topic transactional user")

// redactCause adds to the outline what kind of thing the object is. Its name may come from a record, through
// a template or a server's message. So the name stays only if the configuration has each of its words.
func (r *statusRedactor) redactCause(full cause.Cause) cause.Cause {
	known := full.Outline()
	if full.Object == "" {
		return known
	}

	if r.specWords == nil {
		r.specWords = splitWords(r.spec)
	}

	words := strings.Split(full.Object, " ")
	nouns := 0
	for nouns < len(words) && slices.Contains(objectNouns, words[nouns]) {
		nouns++
	}

	name := splitWords(strings.Join(words[nouns:], " "))
	switch {
	case len(name) > 0 && !slices.ContainsFunc(name, func(word string) bool { return !slices.Contains(r.specWords, word) }):
		known.Object = full.Object
	case full.Kind != cause.Password && full.Kind != cause.Login: // their sentences need a name
		known.Object = strings.Join(words[:nouns], " ")
	}

	return known
}

func splitWords(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// summarizeCause returns the text that replaces an error. why must be redacted, and is empty in what ec8e20a reports.
func summarizeCause(why cause.Cause) string {
	sentence, _ := describeCause("", why)
	return strings.ToLower(sentence[:1]) + strings.ToValidUTF8(strings.TrimSuffix(sentence[1:], "."), "?") + whoSeesMore
}

// redactPosition keeps a count of records or an offset, which a sequence puts after its phase and a "!".
// Other positions have a key or a cursor.
func redactPosition(position string) string {
	if strings.Trim(position, "0123456789!") != "" {
		return hidden
	}

	return position
}
