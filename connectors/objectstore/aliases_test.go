//go:build servers

package objectstore

import (
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// sourcedRecord has the source_metadata of Kafka. Releases before 0.3.0 added no aliases.
type sourcedRecord struct {
	hasAliases      bool
	payload, header string
}

var (
	withoutAliases = sourcedRecord{false, `{"f":"a"}`, "x"}
	withAliases    = sourcedRecord{true, `{"f":"a"}`, "x"}
)

// stageSourced stages the record twice, so that fields follow the first alias.
func (r *partsRig) stageSourced(writer connectors.PartWriter, record sourcedRecord) {
	r.Helper()
	batch := message.NewBatch()
	for n := range int64(2) {
		batch.Append([]byte(record.payload), n, n+1)
		if batch.AddText("mqb.src.topic", "t"); record.hasAliases {
			batch.AddText("mqb.src.kafka_topic", "t")
		}

		batch.AddText("header", record.header)
	}

	r.must(writer.Stage(r.Context(), batch, 0, 2))
}

func (r *partsRig) sealSourced(writer connectors.PartWriter, record sourcedRecord, name string) checkpoint.Intent {
	r.Helper()
	r.stageSourced(writer, record)
	in, err := writer.Seal(r.Context(), message.Position{}, message.Position{Sort: message.SortKey(2)}, name)
	r.must(err)

	return in
}

func TestPartsAreRecognizedWithAndWithoutAliasesOfMetadata(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	newRig := func(keys string) *partsRig {
		r := newPartsRig(t, server, keys)
		r.format = "json"
		r.input = route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, Faithful: true, Locality: route.Shared}

		return r
	}
	repeats := func(r *partsRig, record sourcedRecord) bool {
		writer := r.open("after the reset")
		r.stageSourced(writer, record)
		isSame, err := writer.(connectors.PartMatcher).Repeats(t.Context(), connectors.Range{Last: 1})
		r.must(err)

		return isSame
	}

	for _, stored := range []sourcedRecord{withoutAliases, withAliases} {
		for _, keys := range []string{"name_by: auto", "folders: [f]"} {
			r := newRig(keys)
			first := r.open("first")
			r.must(first.Publish(t.Context(), r.sealSourced(first, stored, "")))

			for record, want := range map[sourcedRecord]bool{withAliases: true, {true, `{"f":"a","n":1}`, "x"}: false, {true, `{"f":"a"}`, "y"}: false} {
				if repeats(r, record) != want {
					t.Errorf("%s: %+v repeats %+v: %t", keys, record, stored, !want)
				}
			}

			// The envelopes of a backup hold the aliases.
			if r.routeKeys = "faithful_copy: true"; keys == "name_by: auto" && repeats(r, withAliases) != stored.hasAliases {
				t.Errorf("a faithful copy repeats %+v: %t", stored, !stored.hasAliases)
			}
		}

		r := newRig("folders: [f]")
		promise := r.sealSourced(r.open("r"), stored, "")
		for record, want := range map[sourcedRecord]bool{withAliases: true, {true, `{"f":"a"}`, "y"}: false} {
			if again := r.sealSourced(r.open("r", promise), record, promise.Name); (again.Digest == promise.Digest) != want {
				t.Errorf("%+v keeps the promise of %+v: %t", record, stored, !want)
			}
		}
	}
}
