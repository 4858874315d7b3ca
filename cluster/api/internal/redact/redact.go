// Package redact keeps the values of records out of statuses and errors.
//
// The role read and the metrics get no values of records (invariant 14). Servers quote values in their errors, in any
// form and language, so no pattern can find them. Instead, no text of a connector is passed on: mqb describes the
// cause of the error in its own words. The node that answers does this, so it also holds for what older nodes report.
package redact

import (
	"context"
	"errors"
	"slices"
	"strings"
	"unicode"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

const (
	// Hidden replaces a value.
	Hidden = "hidden"
	// whoSeesMore follows each text that replaces an error.
	whoSeesMore = " (the role operate sees the full error)"
)

type fullTextKey struct{}

// WithFullText marks the context of a client that may see records. Without the mark, a request is redacted.
func WithFullText(ctx context.Context) context.Context {
	return context.WithValue(ctx, fullTextKey{}, true)
}

// HasFullText reports whether a context has the mark of WithFullText.
func HasFullText(ctx context.Context) bool { return ctx.Value(fullTextKey{}) != nil }

// Each redacts a copy of a list. It keeps the difference between an empty list and none, which JSON shows.
func Each[T any](list []T, redact func(T) T) []T {
	list = slices.Clone(list)
	for i := range list {
		list[i] = redact(list[i])
	}

	return list
}

// ReplaceError returns summary instead of the text of an error, or "" if there is no error.
func ReplaceError(text, summary string) string {
	if text == "" {
		return ""
	}

	return summary + whoSeesMore
}

// Error keeps the messages about the request, the configuration and the coordinator.
func Error(err error) *wire.Error {
	e := wire.AsError(err)
	switch {
	case e.Code == wire.CodeUsage, e.Code == wire.CodeNotFound, e.Code == wire.CodeInvalid, e.Hint == words.OutageHint:
		return e
	case errors.Is(err, lease.ErrUnavailable):
		return &wire.Error{Message: "the coordinator does not answer" + whoSeesMore, Code: e.Code, Hint: e.Hint}
	case e.Code == wire.CodeUnreachable:
		return &wire.Error{Message: "a server or a node does not answer" + whoSeesMore, Code: e.Code, Hint: e.Hint}
	case e.Code == wire.CodeRefused:
		return &wire.Error{Message: "the request is refused" + whoSeesMore, Code: e.Code, Hint: e.Hint}
	}

	return &wire.Error{Message: "the request has failed" + whoSeesMore, Code: e.Code, Hint: e.Hint}
}

// Runs prepares the statuses of runs for the metrics, which don't show the configuration either.
func Runs(runs []actors.Run) []actors.Run {
	return Each(runs, func(run actors.Run) actors.Run {
		run.Status = new(Route).Partition(run.Status)
		return run
	})
}

// Statuses is like Runs, for partitions without a run.
func Statuses(statuses []lease.PartitionStatus) []lease.PartitionStatus {
	return Each(statuses, new(Route).Partition)
}

// Route redacts the statuses of one route.
type Route struct {
	// Spec is the configuration, if the client may see it.
	Spec      string
	specWords []string
}

// Partition redacts the status of a partition.
func (r *Route) Partition(p lease.PartitionStatus) lease.PartitionStatus {
	p.Cause, p.Position = r.Cause(p.Cause), Position(p.Position)
	p.Legs = Each(p.Legs, func(leg lease.LegStatus) lease.LegStatus {
		leg.Position = Position(leg.Position)
		return leg
	})
	if p.Error != "" {
		p.Error = Summarize(p.Cause)
	}

	return p
}

// Problem redacts an error of the whole route.
func (r *Route) Problem(problem lease.RouteStatus) lease.RouteStatus {
	problem.Cause = r.Cause(problem.Cause)
	problem.Error = Summarize(problem.Cause)
	return problem
}

// objectNouns are the words with which connectors say what kind of thing an Object is.
var objectNouns = strings.Fields("bucket checkpoint collection column consumer database exchange file group id index method or path queue record schema " +
	"stream subject table topic transactional user")

// Cause adds to the outline what kind of thing the object is. Its name may come from a record, through
// a template or a server's message. So the name stays only if the configuration has each of its words.
func (r *Route) Cause(full cause.Cause) cause.Cause {
	known := full.Outline()
	if full.Object == "" {
		return known
	}

	if r.specWords == nil {
		r.specWords = splitWords(r.Spec)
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

// Summarize returns the text that replaces an error. why must be redacted, and is empty in what ec8e20a reports.
func Summarize(why cause.Cause) string {
	sentence, _ := words.DescribeCause("", why)
	return strings.ToLower(sentence[:1]) + strings.ToValidUTF8(strings.TrimSuffix(sentence[1:], "."), "?") + whoSeesMore
}

// Position keeps a count of records or an offset, which a sequence puts after its phase and a "!".
// Other positions have a key or a cursor.
func Position(position string) string {
	if strings.Trim(position, "0123456789!") != "" {
		return Hidden
	}

	return position
}
