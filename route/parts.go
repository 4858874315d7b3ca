package route

import (
	"fmt"
	"slices"
)

// PartsChooser is the config of an output that can leave it to the route whether it writes parts, as
// with name_by: auto. The decoder decides, and the capabilities of the output follow that decision.
type PartsChooser interface {
	// MayChooseParts reports whether the user has left the choice open.
	MayChooseParts() bool
	// ChooseParts makes the output write parts if obstacle is "". Otherwise obstacle says why it can't.
	ChooseParts(obstacle string)
}

// InputCapabilities returns what the type of the input declared when the route was decoded.
func (s *Spec) InputCapabilities() SourceCapabilities { return s.inputCapabilities }

// chooseParts turns parts on for each output that leaves the choice open, unless they would make
// the route invalid or take the effect from one of its settings.
func (d *decoder) chooseParts(spec *Spec) {
	input, ok := d.types.Endpoint(spec.Input.Type)
	if !ok || input.Source == nil {
		return
	}

	source := input.Source(spec.Input.Config)
	spec.inputCapabilities = source
	for _, leg := range spec.Outputs() {
		chooser, ok := leg.Endpoint.Config.(PartsChooser)
		if !ok || !chooser.MayChooseParts() {
			continue
		}

		obstacle := d.findPartsObstacle(spec, leg, source)
		if obstacle == "" {
			before := Infer(spec, d.types).Conflicts
			chooser.ChooseParts("")
			obstacle = firstAdded(before, Infer(spec, d.types).Conflicts)
		}

		chooser.ChooseParts(obstacle)
		leg.Endpoint.sink = leg.capabilities(d.types)
	}
}

// findPartsObstacle returns a reason against parts that needs no inference, or "".
func (d *decoder) findPartsObstacle(spec *Spec, leg OutputLeg, source SourceCapabilities) string {
	if !source.namesParts() {
		return spec.Input.Type + " has no numbered positions"
	}

	for _, m := range leg.Middlewares() {
		if m.capabilities.PlainWrites {
			return m.Type + " would have no effect on parts"
		}
	}

	for _, other := range spec.Outputs() {
		if other.Name != leg.Name && sharesFiles(leg, other) {
			return "the output " + other.Name + " writes to the same place"
		}
	}

	return ""
}

// sharesFiles reports whether two outputs would write the same files.
func sharesFiles(leg, other OutputLeg) bool {
	file, isFile := leg.Endpoint.Config.(LoopDetector)
	return leg.Endpoint.Same(other.Endpoint) || isFile && file.Reads(other.Endpoint.Config)
}

// firstAdded returns the first text that after has more often than before, or "".
func firstAdded(before, after []string) string {
	for _, text := range after {
		at := slices.Index(before, text)
		if at < 0 {
			return text
		}

		before = slices.Delete(before, at, at+1)
	}

	return ""
}

// namesParts reports whether parts can be named after the records of the source.
func (c SourceCapabilities) namesParts() bool {
	return c.NumberedPosition || c.Changing && c.Resume == ResumeAtPosition
}

func (j *legJudge) checkParts() {
	switch input := j.spec.Input.Type; {
	case !j.source.namesParts():
		j.conflicts = append(j.conflicts, fmt.Sprintf("name_by: source_position needs an input that can repeat its records after a crash, and %s cannot (leave out name_by to append to one file)", input))
	case j.output.Through != nil && (j.source.CountsRows || !j.source.NumberedPosition):
		j.conflicts = append(j.conflicts, fmt.Sprintf("records of %s may get other numbers when they are read again for another output, so name_by: source_position needs a single output (use a route for each output)", input))
	}

	j.addReason("Does the output remove duplicates of repeated writes?", "yes", j.sink.Why)
	j.addReason("Is a previous owner prevented from writing?", "yes", "each part is announced in the checkpoint record, then created only if it does not exist")
	if j.source.Changing {
		j.addReason("May the input change while a part is unfinished?", "yes", "an empty part then blocks its name, and its records are read again")
	}

	j.conditions = append(j.conditions, "parts at or after the position are not deleted")
}
