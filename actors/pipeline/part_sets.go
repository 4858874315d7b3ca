package pipeline

import (
	"bytes"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// partSets is what a partCommitter does differently for a connectors.PartSetWriter. The zero value serves
// all other writers.
type partSets struct {
	writer connectors.PartSetWriter
	// needsVerdicts means that another run might accept a refused message, since the schema depends on
	// where the sets end. The numbers of a changing source can't name a message for another run.
	needsVerdicts bool
}

func newPartSets(r *outputRun, writer connectors.PartWriter) partSets {
	sets, ok := writer.(connectors.PartSetWriter)
	if !ok {
		return partSets{}
	}

	sets.Begin(r.Claim.Record.Schema, r.Varies)
	return partSets{writer: sets, needsVerdicts: !r.Claim.Spec.InputCapabilities().Changing}
}

// stagedEnd returns the end of the messages from i on that Stage has kept despite a refusal.
func (s partSets) stagedEnd(i int, refused *connectors.RowsError) int {
	if s.writer == nil {
		return i
	}

	return refused.Rows[0].Index
}

// holdsBeginningOf reports whether the open set has earlier messages of the same record as message i.
func (s partSets) holdsBeginningOf(batch *message.Batch, i int) bool {
	return s.writer != nil && i > 0 && batch.Msg(i-1).Ordinal == batch.Msg(i).Ordinal
}

func (s partSets) isFull() bool { return s.writer != nil && s.writer.IsFull() }

func (s partSets) schema() []byte {
	if s.writer == nil {
		return nil
	}

	return s.writer.Schema()
}

// schemaSince returns the schema if it has changed, and nil otherwise.
func (s partSets) schemaSince(before []byte) []byte {
	if schema := s.schema(); !bytes.Equal(schema, before) {
		return schema
	}

	return nil
}
