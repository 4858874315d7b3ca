package remedy

import (
	"errors"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/route"
)

// Partition is the partition that has the trouble. Without an ID, it stands for the whole route.
type Partition struct {
	Spec *route.Spec
	ID   string
	// CanSeek means that the input accepts mqbctl checkpoint set. Only a run knows that.
	CanSeek bool
}

// Advice is a trouble whose partition the failing code doesn't know. For example, a file may be one input of a sequence.
type Advice func(Partition) string

// Attach returns an error with the text and the class of err, to which Partition.Advise adds the hint.
func (a Advice) Attach(err error) error { return &advisedError{err, a} }

type advisedError struct {
	error
	advice Advice
}

func (e *advisedError) Unwrap() error { return e.error }

// Advise turns the outermost Advice of an error into its hint. It returns other errors as they are.
func (p Partition) Advise(err error) error {
	if advised, ok := errors.AsType[*advisedError](err); ok {
		return fault.WithHint(err, advised.advice(p))
	}

	return err
}

// name is what a cost calls the partition.
func (p Partition) name() string {
	if p.ID == "" {
		return "route " + p.Spec.Name
	}

	return p.ID
}

// set returns the command that moves the partition to a position.
func (p Partition) set(position string) string {
	if strings.HasPrefix(p.ID, "-") {
		return mqbctl("checkpoint", "set", "--", p.Spec.Name, p.ID, position)
	}

	return mqbctl("checkpoint", "set", p.Spec.Name, p.ID, position)
}

// restart returns the narrowest way to read the partition from its start, such as "run `…`, which COST".
// Some outputs detect repeats by the series of the whole route. Then all partitions must start again, and it adds what that costs.
func (p Partition) restart(cost string) string {
	if p.ID != "" && p.RestartsAlone() && !p.RestartReusesIDs() {
		return "run " + mqbctl("checkpoint", "reset", p.Spec.Name, "--partition", p.ID) + ", which " + cost
	}

	return p.restartRoute(cost)
}

// renumber is restart for an input that may have other records at the numbers that were read.
func (p Partition) renumber(cost string) string {
	if p.DropsKnownIDs() {
		return p.restartRoute(cost)
	}

	return p.restart(cost)
}

// DropsKnownIDs reports whether the route may drop a record that has the id of an earlier one. An id is made of the series,
// the partition and the number. So other records at the same numbers need a new series, which only the whole route can get.
func (p Partition) DropsKnownIDs() bool {
	deduplicates := func(step route.Middleware) bool { return step.Capabilities().Remembers && step.Capabilities().Drops }
	sink := p.Spec.Output.SinkCapabilities()

	for _, leg := range p.Spec.Outputs() {
		if sender, ok := leg.Endpoint.Config.(interface{ SendsRecordIDs() bool }); ok && sender.SendsRecordIDs() {
			return true
		}
	}

	// A schemaless output names its documents by the id.
	return sink.Repeat == route.RepeatByKey || sink.Schemaless || slices.ContainsFunc(slices.Concat(p.Spec.Input.Middlewares, p.Spec.Output.Middlewares), deduplicates)
}

// RestartReusesIDs reports whether any reset of the partition may lose records. A file has no numbers of its own, so the
// one that has the name now is counted from 0, whichever came before it.
func (p Partition) RestartReusesIDs() bool {
	return p.Spec.InputCapabilities().LagInBytes && p.DropsKnownIDs()
}

// ResetSkips reports whether the input starts with new changes after a reset, too.
func (p Partition) ResetSkips() bool {
	input := p.Spec.InputCapabilities()
	return input.Versioned && input.Start != ""
}

// resetCost is what a reset costs if the input is as it was.
func (p Partition) resetCost() string {
	if p.ResetSkips() {
		return Unknown.Skips(p.name())
	}

	return Unknown.Repeats(p.name())
}

func (p Partition) restartRoute(cost string) string {
	if p.ID != "" {
		cost += "; it also " + Unknown.Repeats("any other partition")
	}

	if p.keepsFiles() {
		return "give the output a new path and run " + mqbctl("apply", "FILE", "--position", "earliest") + ", which " + cost
	}

	return "run " + mqbctl("checkpoint", "reset", p.Spec.Name) + ", which " + cost
}

// RestartsAlone reports whether the output accepts a reset of one partition.
func (p Partition) RestartsAlone() bool {
	return !slices.ContainsFunc(p.Spec.Outputs(), func(leg route.OutputLeg) bool {
		sink := leg.Endpoint.SinkCapabilities()
		return leg.Through != nil || sink.Repeat == route.RepeatByName && !sink.MatchesParts || sink.Window != ""
	})
}

// keepsFiles reports whether an output refuses, or skips, the records of a new series because of the files that it has written.
func (p Partition) keepsFiles() bool {
	return slices.ContainsFunc(p.Spec.Outputs(), func(leg route.OutputLeg) bool {
		sink := leg.Endpoint.SinkCapabilities()
		return sink.Repeat == route.RepeatByName && !sink.MatchesParts || sink.Repeat == route.RepeatByTruncation && p.Spec.ExistingParts != "skip"
	})
}
