package copycheck

import "fmt"

// Kind says what a Finding is about.
type Kind string

// These kinds are differences.
const (
	KindMissing  Kind = "missing"  // the copy lacks records
	KindBehind   Kind = "behind"   // it lacks the newest ones
	KindExtra    Kind = "extra"    // it has records that the source doesn't have
	KindRepeated Kind = "repeated" // it has a record more often than the source
	KindChanged  Kind = "changed"
	KindOrder    Kind = "order"
	KindTopic    Kind = "topic"   // a topic is missing, or has other partitions
	KindSetting  Kind = "setting" // a setting keeps less than the source's

	KindMissingPart Kind = "missing_part"
	KindDamagedPart Kind = "damaged_part"
	KindForeignPart Kind = "foreign_part"

	// KindUnreadable is not known to be a difference, but it prevents the proof.
	KindUnreadable Kind = "unreadable"
)

// KindSkipped says what wasn't compared for a good reason, such as retention.
const KindSkipped Kind = "skipped"

// Finding is a difference, or something that wasn't compared. It never quotes a record.
type Finding struct {
	Kind Kind `json:"kind"`
	// Topic has its name in the source.
	Topic     string `json:"topic,omitempty"`
	Partition *int32 `json:"partition,omitempty"`
	// The offsets belong to the first record that differs, on the sides that have one.
	SourceOffset *int64 `json:"source_offset,omitempty"`
	TargetOffset *int64 `json:"target_offset,omitempty"`
	Text         string `json:"text"`
	Advice       string `json:"advice,omitempty"`
}

func (f Finding) Error() string { return f.Text }

// String returns the text after its topic and partition.
func (f Finding) String() string {
	switch {
	case f.Topic == "":
		return f.Text
	case f.Partition == nil:
		return f.Topic + ": " + f.Text
	}

	return fmt.Sprintf("%s-%d: %s", f.Topic, *f.Partition, f.Text)
}

// Report is the result of a check.
type Report struct {
	IsClean bool `json:"clean"`
	// IsQuick means that only ends and settings were read.
	IsQuick    bool `json:"quick,omitempty"`
	Partitions int  `json:"partitions"`
	// Records counts those that are equal on both sides, or that a backup has if it was checked alone.
	Records int64 `json:"records"`
	// Differences has the first one of each partition, the next one if that is at its start, and all of settings and parts.
	Differences []Finding `json:"differences"`
	Skipped     []Finding `json:"skipped"`
}
