package preview

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"unicode/utf8"

	"github.com/mqbridge/mqb/message"
)

// Report is the result of a preview. Its JSON is the output of mqbctl preview.
type Report struct {
	Route   string    `json:"route"`
	Records []*Record `json:"records"`
	// Notes say how the preview differs from a run.
	Notes []string `json:"notes,omitempty"`
}

// Record is a record of the input. It has several results if it is split, or has several outputs.
type Record struct {
	Partition string   `json:"partition"`
	Ordinal   int64    `json:"ordinal"`
	Before    Message  `json:"before"`
	Results   []Result `json:"results"`
	// Steps are only there with Options.Trace, and then replace Results.
	Steps []Step `json:"-"`
}

// Result is what becomes of a message in the end.
type Result struct {
	Outcome Outcome `json:"outcome"`
	// Output names one of several outputs. By is the step that has decided the outcome.
	Output string   `json:"output,omitempty"`
	By     string   `json:"by,omitempty"`
	Reason string   `json:"reason,omitempty"`
	After  *Message `json:"after,omitempty"`
}

// Outcome is the kind of a Result.
type Outcome string

// The outcomes of a message.
const (
	Passed     Outcome = "passed"
	Filtered   Outcome = "filtered"
	Merged     Outcome = "merged" // into the message of another record
	DeadLetter Outcome = "dead_letter"
	Dropped    Outcome = "dropped"
	Stops      Outcome = "stops_route"
	NotRun     Outcome = "not_run" // After is the message before that step
)

// Message is a copy of a message.
type Message struct {
	Payload  Bytes            `json:"payload"`
	Key      Bytes            `json:"key,omitempty"`
	Metadata map[string]Bytes `json:"metadata,omitempty"`
	// Size is the length of the whole payload. With Options.Trace, Payload may have only its start.
	Size int `json:"-"`
}

// Bytes is a string in JSON, or {"base64": …} if it isn't UTF-8.
type Bytes string

// MarshalJSON implements json.Marshaler.
func (b Bytes) MarshalJSON() ([]byte, error) {
	var value any = string(b)
	if !utf8.ValidString(string(b)) {
		value = map[string]string{"base64": base64.StdEncoding.EncodeToString([]byte(b))}
	}

	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return out.Bytes(), err
}

// Start returns at most n bytes. It doesn't cut a character of UTF-8.
func (b Bytes) Start(n int) Bytes {
	if len(b) <= n {
		return b
	}

	end := n
	for end > max(0, n-utf8.UTFMax) && !utf8.RuneStart(b[end]) {
		end--
	}

	return b[:end]
}

func newMessage(batch *message.Batch, i int) *Message {
	m := &Message{Payload: Bytes(batch.Payload(i)), Key: Bytes(batch.Key(i)), Metadata: map[string]Bytes{}, Size: len(batch.Payload(i))}
	for j := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, j)
		m.Metadata[string(name)] = Bytes(value)
	}

	return m
}
