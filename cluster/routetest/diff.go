package routetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/cluster/preview"
	"github.com/mqbridge/mqb/route"
)

// compare returns the lines that say how the results differ from a test.
func compare(test route.Test, outputs []string, records []*preview.Record) (diff []string) {
	var rejected, filtered []string
	passed := map[string][]*preview.Message{}
	for i, record := range records {
		for _, result := range record.Results {
			switch result.Outcome {
			case preview.Passed:
				passed[result.Output] = append(passed[result.Output], result.After)
			case preview.Filtered, preview.Merged:
				filtered = append(filtered, fmt.Sprintf("record %d was %s by %s", i+1, result.Outcome, result.By))
			case preview.DeadLetter, preview.Dropped, preview.Stops:
				rejected = append(rejected, fmt.Sprintf("record %d: %s: %s", i+1, result.By, result.Reason))
			case preview.NotRun:
				return []string{fmt.Sprintf("record %d reaches %s, which needs a server (if it is a step, add skip: [%[2]s], and put its results into given)", i+1, result.By)}
			}
		}
	}

	for _, name := range outputs {
		records := listDiff[route.Sample, *preview.Message]{showWanted: showSample, showGot: showMessage, mismatch: matcher{test.Ignore}.mismatch}
		diff = append(diff, records.lines(strings.TrimSpace("output "+name), test.Expect[name], passed[name])...)
	}

	reasons := listDiff[string, string]{showWanted: strings.Clone, showGot: strings.Clone, mismatch: func(part, reason string) string {
		if strings.Contains(reason, part) {
			return ""
		}

		return "the error lacks this text"
	}}
	if diff = append(diff, reasons.lines("rejected", test.Rejected, rejected)...); len(diff) == 0 {
		return nil
	}

	return append(diff, filtered...)
}

// listDiff compares a list of expectations with a list of results.
type listDiff[W, G any] struct {
	showWanted func(W) string
	showGot    func(G) string
	// mismatch returns "" if both agree.
	mismatch func(W, G) string
}

// lines leaves out the items that agree. At a mismatch, the longer list is assumed to have an extra item.
func (d listDiff[W, G]) lines(title string, want []W, got []G) (lines []string) {
	for len(want)+len(got) > 0 {
		switch {
		case len(want) > 0 && len(got) > 0 && d.mismatch(want[0], got[0]) == "":
			want, got = want[1:], got[1:]
		case len(want) > len(got):
			lines, want = append(lines, "- "+d.showWanted(want[0])), want[1:]
		case len(want) < len(got):
			lines, got = append(lines, "+ "+d.showGot(got[0])), got[1:]
		default:
			lines = append(lines, "- "+d.showWanted(want[0]), "+ "+d.showGot(got[0]), "  "+d.mismatch(want[0], got[0]))
			want, got = want[1:], got[1:]
		}
	}

	if lines == nil {
		return nil
	}

	return slices.Insert(lines, 0, title+" (- expected, + actual):")
}

func showSample(sample route.Sample) string { return string(payloadText(sample.Payload)) }
func showMessage(m *preview.Message) string { return string(m.Payload) }

// matcher compares records. In JSON, neither the order of fields nor the spelling of a number matters.
type matcher struct{ ignored []string }

// mismatch names the first difference. It compares only the key and the metadata that the sample names.
func (m matcher) mismatch(want route.Sample, got *preview.Message) string {
	if want.Key != nil && *want.Key != string(got.Key) {
		return fmt.Sprintf("the key is %q, not %q", got.Key, *want.Key)
	}

	for _, name := range slices.Sorted(maps.Keys(want.Metadata)) {
		if value := string(got.Metadata[name]); value != want.Metadata[name] {
			return fmt.Sprintf("the metadata %s is %q, not %q", name, value, want.Metadata[name])
		}
	}

	text := payloadText(want.Payload)
	if string(text) == string(got.Payload) {
		return ""
	}

	if _, isText := want.Payload.(string); isText || !json.Valid([]byte(got.Payload)) {
		return "the texts differ"
	}

	return m.compareValues("", decodeJSON(text), decodeJSON([]byte(got.Payload)))
}

func decodeJSON(valid []byte) (value any) {
	decoder := json.NewDecoder(bytes.NewReader(valid))
	decoder.UseNumber()
	_ = decoder.Decode(&value)

	return value
}

func (m matcher) compareValues(path string, want, got any) string {
	var isEqual bool
	switch want := want.(type) {
	case map[string]any:
		if got, ok := got.(map[string]any); ok {
			return m.compareFields(path, want, got)
		}
	case []any:
		got, ok := got.([]any)
		isEqual = ok && slices.EqualFunc(want, got, func(a, b any) bool { return m.compareValues(path, a, b) == "" })
	case json.Number:
		got, ok := got.(json.Number)
		isEqual = ok && isSameNumber(want, got)
	default:
		isEqual = want == got
	}

	switch {
	case isEqual:
		return ""
	case path == "":
		return "the values differ"
	}

	return "the field " + path + " differs"
}

func (m matcher) compareFields(parent string, want, got map[string]any) (problem string) {
	all := maps.Clone(want)
	maps.Copy(all, got)

	for _, name := range slices.Sorted(maps.Keys(all)) {
		path := strings.TrimPrefix(parent+"."+name, ".")
		wanted, isWanted := want[name]
		switch value, exists := got[name]; {
		case slices.Contains(m.ignored, path):
		case !exists:
			return "the field " + path + " is missing"
		case !isWanted:
			return "the field " + path + " isn't expected"
		default:
			if problem = m.compareValues(path, wanted, value); problem != "" {
				return problem
			}
		}
	}

	return ""
}

func isSameNumber(a, b json.Number) bool {
	if a == b {
		return true
	}

	first, firstOK := new(big.Rat).SetString(string(a))
	second, secondOK := new(big.Rat).SetString(string(b))

	return firstOK && secondOK && first.Cmp(second) == 0
}
