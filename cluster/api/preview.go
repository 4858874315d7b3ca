package api

// PreviewRequest is the body of POST /v1/routes/{route}/preview.
type PreviewRequest struct {
	// Limit is the highest number of records; 0 means 10.
	Limit int `json:"limit,omitempty"`
	// Since is a time or a duration, as for mqbctl preview --since. Without it, the oldest records are read.
	Since string `json:"since,omitempty"`
}

// Preview has real records of a route's input, and what its steps make of them.
type Preview struct {
	Route string `json:"route"`
	// Node has read the records.
	Node    string          `json:"node"`
	Records []PreviewRecord `json:"records"`
	// Notes say how the preview differs from a run.
	Notes []string `json:"notes,omitempty"`
	// Error ended the preview after the first record.
	Error string `json:"error,omitempty"`
}

// PreviewRecord is a record of the input.
type PreviewRecord struct {
	Partition string         `json:"partition"`
	Ordinal   int64          `json:"ordinal"`
	Before    PreviewMessage `json:"before"`
	// Steps are in running order, and include the outputs that the record reaches. A step appears several
	// times if the record has been split.
	Steps []PreviewStep `json:"steps"`
}

// PreviewStep says what one step does with a record.
type PreviewStep struct {
	// Kind and Type are those of a Step.
	Kind string `json:"kind"`
	Type string `json:"type"`
	// Output names one of several outputs, if the step belongs to it.
	Output string `json:"output,omitempty"`
	// Outcome is passed, filtered, merged, dead_letter, dropped, stops_route or not_run.
	Outcome string `json:"outcome"`
	Reason  string `json:"reason,omitempty"`
	// After is the message that passes the step. It is nil for all other outcomes.
	After *PreviewMessage `json:"after,omitempty"`
	// Changed is true if After differs from the message that the step got.
	Changed bool `json:"changed,omitempty"`
}

// PreviewMessage is a message for display. A key or a value of Metadata that isn't UTF-8 is quoted, with escapes.
type PreviewMessage struct {
	// Payload is in base64 if Base64 is true, because it isn't UTF-8.
	Payload string `json:"payload"`
	Base64  bool   `json:"base64,omitempty"`
	// Size is the length of the whole payload in bytes. If Truncated is true, Payload has only its start.
	Size      int               `json:"size"`
	Truncated bool              `json:"truncated,omitempty"`
	Key       string            `json:"key,omitempty"`
	Metadata  map[string]string `json:"metadata,omitempty"`
}
