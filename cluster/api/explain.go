package api

import "github.com/mqbridge/mqb/cluster/catalog"

// ExplainView formats explanations for display.
func ExplainView(list []catalog.Explanation, warnings []string) Explanations {
	out := Explanations{Routes: make([]Explanation, 0, len(list)), Warnings: warnings}
	for _, e := range list {
		if e.Spec.IsDrainer() {
			continue // its intake describes the whole way
		}

		out.Routes = append(out.Routes, Explanation{
			Route: e.Spec.Name, Guarantee: string(e.Inference.Guarantee), Steps: e.Inference.Steps, Branches: e.Inference.Branches,
			Text: e.Inference.Lines(), Outage: e.Outage, Schedule: e.Spec.Schedule.Describe(),
		})
	}

	return out
}
