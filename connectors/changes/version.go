package changes

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// AddVersion sets the version of the last message.
//
// A version follows from the source's log, and not from how many rows were copied. So a change has the same
// one whenever it is read. A copied row has the version of the state that it was read from: higher than the
// changes in that state, and lower than all others. A constant would not do: a copy that is repeated after a
// crash leaves out the changes that its rows include, and an output may already have some of them.
func AddVersion(batch *message.Batch, version int64) {
	var digits [20]byte
	batch.PutMeta(batch.Len()-1, route.VersionKey, strconv.AppendInt(digits[:0], version, 10))
}

// RepeatsCopied reports whether a route also gets the changes that its copied rows include. A run may write
// rows and crash before it stores their position. If one of them is deleted before the next run copies, only
// this change removes it from the output. All outputs must know from the versions that the others are old, or want them.
func RepeatsCopied(spec *route.Spec) bool {
	legs := spec.Outputs()

	return len(legs) > 0 && !slices.ContainsFunc(legs, func(leg route.OutputLeg) bool {
		var key *route.RecordKey
		if output, ok := leg.Endpoint.Config.(route.KeyedOutput); ok {
			key = output.RecordKey()
		}

		return key == nil || !key.WantsCopiedChanges && (!key.ComparesVersions || spec.RequiredDelivery != route.EffectivelyOnce)
	})
}

// transactionKeys are the metadata keys whose value all changes of a transaction share.
var transactionKeys = []string{"postgres.lsn", route.SourcePrefix + "postgres_lsn", "mysql.gtid", route.SourcePrefix + "mysql_gtid", route.SourcePrefix + "mongodb_cluster_time"}

// changeKeys are the metadata keys that tell the changes of a transaction apart.
var changeKeys = []string{
	route.VersionKey, route.SourcePrefix + "postgres_ordinal", route.SourcePrefix + "mysql_ordinal",
	route.SourcePrefix + "mongodb_ordinal", route.SourcePrefix + "mongodb_resume_token",
}

// NamesTransaction reports whether all changes of a transaction have the same value for a part.
func NamesTransaction(part route.KeyPart) bool {
	return part.Namespace == "metadata" && slices.Contains(transactionKeys, part.Name)
}

// NamesChange reports whether each change of a transaction has another value for a part.
func NamesChange(part route.KeyPart) bool {
	return part.Namespace == "message" || part.Namespace == "metadata" && slices.Contains(changeKeys, part.Name)
}

// KeyRemarks warns if the key of a setting takes all changes of a row in one transaction for the same.
func KeyRemarks(setting string, key []route.KeyPart) []string {
	at := slices.IndexFunc(key, NamesTransaction)
	if at < 0 || slices.ContainsFunc(key, NamesChange) {
		return nil
	}

	return []string{fmt.Sprintf("%s: all changes of a transaction have the same %s, so two changes of one row get the same key, and only one is kept (use ${metadata:%s})",
		setting, key[at].Name, route.VersionKey)}
}
