package api

// Kinds of a Step.
const (
	StepInput      = "input"
	StepMiddleware = "middleware"
	StepOutput     = "output"
	StepDLQ        = "dlq"
)

// Step is an input, a middleware, an output or a dlq of a route. Its counts are records, summed over the
// partitions since their present owners acquired them. A count is -1 if it is unknown.
type Step struct {
	Kind string `json:"kind"`
	// Type is the name in the route, such as kafka or filter.
	Type string `json:"type"`
	// Label is a short text without secrets, such as a topic, a table or an expression.
	Label string `json:"label,omitempty"`
	// Depth is the number of composed outputs, such as fanout or switch, above the step.
	Depth int   `json:"depth"`
	In    int64 `json:"in"`
	Out   int64 `json:"out"`
	// Refused counts the bad records, which became dead letters or were dropped.
	Refused int64 `json:"refused"`
}

// Steps is the answer of GET /v1/routes/{route}/steps, in running order.
type Steps struct {
	Steps []Step `json:"steps"`
	// Unreachable lists the owners that did not answer. The counts lack their partitions.
	Unreachable []Unreachable `json:"unreachable,omitempty"`
}
