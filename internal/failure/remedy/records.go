package remedy

// Runner is how a route runs, which decides the commands and flags that an operator has.
type Runner int

const (
	// InCluster is a route of a node.
	InCluster Runner = iota
	// InProcess is a route of mqbctl run, or of a program that embeds mqb.
	InProcess
	// InCopy is the route of mqbctl copy.
	InCopy
)

// Stop is a route that has stopped at a bad record.
type Stop struct {
	Route  string
	Runner Runner
	// IsTransient means that the input can't deliver the record again, so it can't be set aside.
	IsTransient bool
	// IsLoad means that the output writes all records or none, so it takes no dlq.
	IsLoad bool
}

// RecordRefused is for a record that may be at fault itself. Only this advice names a way to drop records.
func RecordRefused(s Stop) string {
	drop := "on_error: drop"
	if s.Runner == InCopy {
		drop = "--on-error drop"
	}

	return s.Lossless() + "; " + drop + " skips this and each later bad record"
}

// Lossless returns the remedies that suit any bad record, since they lose nothing.
func (s Stop) Lossless() string {
	return "fix the record or what refuses it" + s.andResume() + s.orKeep()
}

// SetupRefusesRecord is for a record that needs what the output or the route lacks, such as a column, a partition or a key.
func SetupRefusesRecord(s Stop) string {
	advice := "the record may be good, so change the output or the route" + s.andResume()
	if s.Runner != InCopy {
		advice += "; new settings of an output need --position keep"
	}

	return advice + s.orKeep()
}

// ParentMissing is for a row that breaks a foreign key. Waiting doesn't help if its parent follows it in the same partition.
func ParentMissing(s Stop) string {
	advice := "the record may only have come too early for the foreign key, so write the rows that it needs first" + s.andResume()
	if s.IsLoad {
		return advice
	}

	replay := map[Runner]string{
		InCluster: mqbctl("dlq", "replay", s.Route),
		InProcess: mqbctl("dlq", "replay", s.Route, "--file", "FILE"),
		InCopy:    mqbctl("dlq", "replay", "--dlq", copyLetters, "--from", "SOURCE", "--to", "TARGET"),
	}

	return advice + "; if they follow it in the input, " + s.addDLQ() + ", and run " + replay[s.Runner] + " once they are written"
}

// copyLetters is the dlq that a copy is advised to use.
const copyLetters = "dead.jsonl"

func (s Stop) addDLQ() string {
	if s.Runner == InCopy {
		return "add --dlq " + copyLetters + ", which keeps each bad record"
	}

	return "add a dlq, which keeps each bad record"
}

// andResume is empty for a copy, which prints its own way to resume.
func (s Stop) andResume() string {
	return map[Runner]string{InCluster: ", and run " + mqbctl("resume", s.Route), InProcess: ", and run the route again"}[s.Runner]
}

func (s Stop) orKeep() string {
	switch {
	case s.IsLoad:
		return ""
	case s.Runner == InCluster && !s.IsTransient:
		return "; or run " + mqbctl("dlq", "set-aside", s.Route) + ", which keeps 1 record as a dead letter; or " + s.addDLQ()
	}

	return "; or " + s.addDLQ()
}

// ColumnMissing is for a field without a column. others are further ways to keep it, such as ", or set extra_column".
func ColumnMissing(others string) string {
	return "add the column" + others + "; with on_mismatch: warn, the table gets each record without such fields"
}

// FieldUnknown is for a Protobuf message with a field that the schema lacks.
func FieldUnknown() string {
	return "update schema_file; with unknown_fields: skip, the output gets each record without such fields"
}

// TombstoneUnexpected is for a tombstone that stops a route. setting chooses what becomes of them.
func TombstoneUnexpected(setting string) string {
	return "set " + setting + ": delete to delete what has its key; " + setting + ": skip " + skipsTombstones
}

// TombstonePassed is for a tombstone that a step can't test, and so passes on.
func TombstonePassed() string {
	return "if that is right, add the step on_tombstone: keep; on_tombstone: skip " + skipsTombstones
}

const skipsTombstones = "skips each tombstone, so the output keeps what was deleted"
