// Package parts writes immutable parts, whose names are their ranges of records. A part that is
// written twice exists once (docs/design/overview.md). A connector supplies the Place and calls Open.
//
// A part takes three steps, which the pipeline drives: commit a promise, create the part unless its name
// exists, and move the position. The next owner reads a promised range again. If its count or checksum differs,
// the input was changed, which is a gap. Content isn't compared after a middleware that varies: both versions
// are right, and the name admits only one. The same holds for a Kafka backup, whose records have the current
// settings of their topic.
//
// In an object store, the second step is a PUT with If-None-Match, or the request that completes a multipart
// upload. The next run aborts the unfinished uploads of the promised name.
//
// # Owners
//
// A manifest names the route and series that own a place, and others are refused. A part that ends at or after
// the position, and is neither promised nor covered, shows that the record went back.
//
// existing_parts: skip takes a place over. It lists the existing ranges once in a second manifest, and then
// replaces the first. Without the list, a route's own parts would count as foreign after a crash.
//
// Under name_by: auto, a prefix has no manifest, and any route may write there:
//
//   - A promise is revoked if another route has taken its name, or if its range has other content.
//   - A new part ends where an existing one at its position ended. If their messages have the same hash, only
//     the position moves.
//   - Without conditional writes, no name can be blocked. Each run then has names of its own, and an old owner
//     may repeat a part.
//
// # The index
//
// A start must know the parts that end at or after its position. To find them without listing all, each
// partition has entries under _mqb-manifests/index/ (index.go). The newest one says: all parts end before
// this record, except those whose names begin with this stem. A run adds an entry before it creates any other name.
//
// In a bucket, a stem is shared by up to 1,000 parts of one day, and a start lists it. A directory can't list
// by prefix, so each part gets an entry, which replaces the previous one.
//
// A start lists all parts of its partition if the entry is that of another lineage or layout, or is ahead of the
// position. So it does if there is no entry, unless the partition is new (index_census.go). The first new
// partition lists all parts once, and notes their inputs in the names of further empty files.
//
// Otherwise a start in a bucket takes two listings, however many parts there are, and a start in a directory reads
// no names of parts. A bucket gets an entry for each partition on each day with data, or for every 100 to 1,000
// parts if that is sooner. After a reset or a restore, a partition lists all until it has passed its earlier parts.
//
// # Sources that change
//
// A range of a table may have other rows when it is read again, and waiting for deleted rows would take
// forever. So the next owner revokes the promise (revoke.go):
//
//  1. Create an empty part under the promised name, unless that exists. An old owner may create the real one at
//     any time, but only one of the two wins.
//  2. If the name has the promised part, move the position. Otherwise drop the promise.
//
// A crash in between changes nothing, because the name keeps the decision. A new part with a blocked range gets
// the id of its run as a suffix.
//
// # Sets of parts
//
// With folders or a changing schema, one range needs several files, and no store creates them together. So the
// promise names a receipt, which lists the parts. The receipt is created first and then each part, all only if
// absent. An owner creates parts only for the receipt that has won. The next owner finds:
//
//   - no receipt: it makes the set again, or revokes it with an empty receipt.
//   - a receipt and all its parts: it moves the position.
//   - a receipt with copies: it creates the missing parts from them. Copies are included if the source changes
//     or a middleware varies.
//   - a receipt without copies: it reads the range again. Another digest is a gap.
//
// The name of a part ends with a hash of its folder, the set's messages and their division. So all runs that
// create a name write the same records. The schema is committed with the position, and the division depends
// only on it and on the records.
//
// Receipts stay, since a replay compares them. With delete_receipts, a run deletes those that no other run
// can create again (receipt_deletion.go).
package parts
