package mongodb

import (
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const sourcePrefix = route.SourcePrefix + "mongodb_"

// addSourceMetadata says where the last message came from. Each value is the same when it is read again, so a
// document of the first pass gets no number.
func (r *reader) addSourceMetadata(batch *message.Batch, change bson.Raw, id bson.RawValue, version int64) {
	add := func(key string, value []byte) {
		batch.AddMeta(key, value)
		r.scratch = value[:0]
	}

	add(sourcePrefix+"namespace", append(append(append(r.scratch, r.source.config.Database...), '.'), r.coll.Name()...))
	add(sourcePrefix+"document_id", appendJSON(r.scratch, id))
	if change == nil {
		return
	}

	at := timeOf(change)
	add(sourcePrefix+"cluster_time", strconv.AppendUint(r.scratch, uint64(at.T)<<32|uint64(at.I), 10))
	add(sourcePrefix+"ordinal", strconv.AppendInt(r.scratch, version-firstVersion(at), 10))
	add(sourcePrefix+"resume_token", appendJSON(r.scratch, change.Lookup("_id")))
}
