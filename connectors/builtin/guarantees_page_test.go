package builtin_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/forms"
)

// rated is a form with its capabilities.
type rated struct {
	forms.Form
	source route.SourceCapabilities
	sink   route.SinkCapabilities
	// best is its strongest guarantee with any other side but null.
	best route.Guarantee
}

type ratedForms []rated

func rateForms() (ins, outs ratedForms) {
	for _, form := range forms.Inputs() {
		ins = append(ins, rated{Form: form, source: forms.Source(form.YAML)})
	}

	for _, form := range forms.Outputs() {
		outs = append(outs, rated{Form: form, sink: forms.Sink(form.YAML)})
	}

	for i, in := range ins {
		for o, out := range outs {
			if claim := forms.Claim(in.YAML, out.YAML); !out.sink.Discards {
				ins[i].best = slices.MaxFunc([]route.Guarantee{ins[i].best, claim}, route.Guarantee.Compare)
				outs[o].best = slices.MaxFunc([]route.Guarantee{outs[o].best, claim}, route.Guarantee.Compare)
			}
		}
	}

	return ins, outs
}

// The groups of forms that the page names in its exceptions.

func (r rated) isQueueWithIDs() bool {
	return r.source.Resume == route.ResumeByRedelivery && r.best == route.ExactlyOnce
}
func (r rated) lacksIDs() bool        { return !r.source.StableIdentity && r.best == route.ExactlyOnce }
func (r rated) isNumbered() bool      { return r.source.NumberedPosition || r.source.Changing }
func (r rated) countsRows() bool      { return r.source.CountsRows }
func (r rated) changesOnReread() bool { return r.lacksIDs() && !r.countsRows() }
func (r rated) needsSoleParts() bool {
	return r.isNumbered() && (r.countsRows() || !r.source.NumberedPosition)
}
func (r rated) settlesEarly() bool  { return r.source.SettlesEarly != "" }
func (r rated) hasInbox() bool      { return r.sink.Inbox }
func (r rated) writesParts() bool   { return r.sink.Repeat == route.RepeatByName }
func (r rated) holdsInMemory() bool { return r.sink.NonDurableEgress }
func (r rated) discards() bool      { return r.sink.Discards }

func weaker(guarantees ...route.Guarantee) route.Guarantee {
	return slices.MinFunc(guarantees, route.Guarantee.Compare)
}

// byThePage is the guarantee that a reader finds with the text of lists, "" if the pair is refused.
func byThePage(in, out rated) route.Guarantee {
	switch {
	case out.discards():
		return route.ExactlyOnce
	case out.writesParts() && !in.isNumbered(), in.settlesEarly() && out.holdsInMemory():
		return ""
	case in.isQueueWithIDs() && out.best == route.ExactlyOnce && !out.hasInbox(), in.lacksIDs() && out.best == route.EffectivelyOnce:
		return route.AtLeastOnce
	}

	return weaker(in.best, out.best)
}

var except = regexp.MustCompile(` \(except [^)]*\)`)

func lists(ins, outs ratedForms) string {
	var b strings.Builder
	for _, side := range []struct {
		title string
		forms ratedForms
	}{{"Inputs", ins}, {"Outputs", outs}} {
		fmt.Fprintf(&b, "## %s\n\n", side.title)
		for _, guarantee := range []route.Guarantee{route.ExactlyOnce, route.EffectivelyOnce, route.AtLeastOnce, route.AtMostOnce} {
			// The exceptions are in the other lists.
			if names := except.ReplaceAllString(side.forms.names(func(r rated) bool { return r.best == guarantee }), ""); names != "" {
				fmt.Fprintf(&b, "- **%s:** %s\n", guarantee, names)
			}
		}

		b.WriteString("\n")
	}

	fmt.Fprintf(&b, `## Exceptions

- **Queues need an inbox.** Only %s has one. Into the other exactly-once outputs, these inputs are at-least-once: %s.
- **Keys need stable ids,** unless they [come from the record](../guarantees.md#absorb-repeats-with-a-key). Into effectively-once outputs, these inputs are at-least-once: %s.
- **Parts need numbered records.** Parts are files that never change (`+"`name_by: source_position`"+`). Only these inputs can write them: %s.
- **MQTT needs an input that waits for it.** The output %s refuses these inputs: %s.
- **%s** has no effect that could be lost or repeated, so it is always exactly-once.
`, outs.names(rated.hasInbox), ins.names(rated.isQueueWithIDs), ins.names(rated.lacksIDs), ins.names(rated.isNumbered),
		outs.names(rated.holdsInMemory), ins.names(rated.settlesEarly), outs.names(rated.discards))
	return b.String()
}

func composedLists(ins ratedForms) string {
	return fmt.Sprintf("Some inputs may return other records after a crash, so no output is better than at-least-once:\n\n- with `fanout` or `switch`: %s\n- with `switch`: %s\n"+
		"\nThese can write parts only to a single output: %s.\n",
		ins.names(rated.countsRows), ins.names(rated.changesOnReread), ins.names(rated.needsSoleParts))
}

// names lists the forms that match. It names a type alone if all its forms match.
func (all ratedForms) names(match func(rated) bool) string {
	var names []string
	for len(all) > 0 {
		name, count := "`"+all[0].Type+"`", 1
		for count < len(all) && all[count].Type == all[0].Type {
			count++
		}

		var titles, others []string
		for _, form := range all[:count] {
			if match(form) {
				titles = append(titles, form.Title)
			} else {
				others = append(others, form.Title)
			}
		}

		switch all = all[count:]; {
		case titles == nil:
		case others == nil:
			names = append(names, name)
		case slices.Contains(titles, ""):
			names = append(names, name+" (except "+strings.Join(others, "; ")+")")
		default:
			names = append(names, name+" ("+strings.Join(titles, "; ")+")")
		}
	}

	return strings.Join(names, ", ")
}

// endpointTables says how each endpoint resumes, and what becomes of a repeated write.
func endpointTables(ins, outs ratedForms) string {
	resumes := map[route.Resume]string{route.ResumeNever: "no", route.ResumeByRedelivery: "it delivers unsettled records again", route.ResumeAtPosition: "at its position"}
	repeats := map[route.Repeat]string{route.RepeatDuplicates: "a duplicate", route.RepeatByKey: "recognized by a key", route.RepeatByTruncation: "cut off first",
		route.RepeatByName: "recognized by its name", route.RepeatByTransaction: "never happens: one transaction with the position"}
	runsOn := map[route.Locality]string{route.Shared: "any node", route.NodeLocal: "the node that has it", route.EveryNode: "every node has its own"}

	var b strings.Builder
	b.WriteString("| Input | Resumes after a crash | Runs on |\n|---|---|---|\n")
	for _, in := range ins {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", in.Name(), resumes[in.source.Resume], runsOn[in.source.Locality])
	}

	b.WriteString("\n| Output | A repeated write is | Why |\n|---|---|---|\n")
	for _, out := range outs {
		repeat := repeats[out.sink.Repeat]
		if out.discards() {
			repeat = "discarded"
		}

		fmt.Fprintf(&b, "| %s | %s | %s |\n", out.Name(), repeat, out.sink.Why)
	}

	return b.String()
}

const ratingsHead = `# Guarantees by endpoint

<!-- Generated by go generate ./connectors/builtin; see guarantees_page_test.go. -->

Find your input and your output. The route has the weaker of their two [guarantees](../guarantees.md).
Brackets name a mode whose guarantee differs from that of the plain endpoint.

`

func TestThePageOfGuaranteesIsCurrent(t *testing.T) {
	ins, outs := rateForms()
	checkPage(t, "ratings.md", ratingsHead+lists(ins, outs)+"\n## Fanout and switch\n\n"+composedLists(ins)+"\n## Reasons\n\n"+endpointTables(ins, outs))
}

// If this fails, the page needs another exception.
func TestTheRulesOfThePageGiveTheGuaranteeOfEachPair(t *testing.T) {
	t.Parallel()
	ins, outs := rateForms()
	for _, in := range ins {
		for _, out := range outs {
			if page, claim := byThePage(in, out), forms.Claim(in.YAML, out.YAML); page != claim {
				t.Errorf("%s into %s: the page says %q, but it is %q", in.Name(), out.Name(), page, claim)
			}
		}
	}
}

//tier:all
func TestTheRulesOfThePageHoldForFanoutAndSwitch(t *testing.T) {
	t.Parallel()
	ins, outs := rateForms()
	table := outs[slices.IndexFunc(outs, rated.hasInbox)]
	other := strings.Replace(table.YAML, "table: t", "table: other", 1)
	for _, in := range ins {
		for _, out := range outs {
			for format, repeats := range map[string]bool{
				`fanout: [{%s}, {%s}]`: in.countsRows(),
				`switch: {when: [{if: "a > 1", to: {%s}}], default: {%s}}`: in.countsRows() || in.changesOnReread(),
			} {
				page := weaker(byThePage(in, out), byThePage(in, table))
				if repeats {
					page = weaker(page, route.AtLeastOnce)
				}

				if in.needsSoleParts() && out.writesParts() {
					page = ""
				}

				output := fmt.Sprintf(format, out.YAML, other)
				if claim := forms.Claim(in.YAML, output); page != claim {
					t.Errorf("%s into %s: the page says %q, but it is %q", in.Name(), output, page, claim)
				}
			}
		}
	}
}
