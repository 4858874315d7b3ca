// Package replica runs a sync between any db.Source and db.Target.
//
// The target keeps all state, in the transactions that write the rows. A table is first copied into
// a staging table. The changes since its snapshot are then replayed there, and it is published once it
// has reached the position of all others. Commits end only where a transaction of the source ends.
//
// A sync doesn't use the pipeline, whose batches have one order, one connection and JSON. It needs binary COPY
// on several connections, changes to tables inside a commit, and state for thousands of tables.
//
// This package plans, copies and follows. Of the packages below it, state has the stored state and the fence, and inbox
// reads the log. sides, alter, cascade, audits, finish and switchover each have one job, and get only what it needs.
//
// # Applying changes
//
// A large transaction is applied in chunks, inside one transaction of the target. The changes of one key are
// collapsed, and each table is written as sets. If a constraint refuses that order, the changes are halved
// until it doesn't.
//
// Rows travel to PostgreSQL as arrays. Temporary tables would need a privilege, and be cleaned at each commit.
//
// # Copying a table
//
//  1. The copy stores the view of its snapshot, which says what transactions it has. Each range is a commit.
//  2. Rows are read in short transactions, also after a crash, so those that change meanwhile may be later or missing.
//     With a key, step 4 corrects that. A table without one is read in one transaction, or starts again.
//  3. The other tables follow meanwhile, but the source keeps its log from the start of the copy.
//  4. The stream is read again from there. The staging table gets what its view lacks, and the others get only
//     what is new to them. If a change lacks the large values of a missing row, the row is fetched from the source.
//  5. When the stream has passed the end of the copy and the position of the others, the table is published.
//
// A snapshot must see all transactions before the position. But servers send a commit before a synchronous
// standby confirms it, and show it only afterwards. In MySQL, a copy waits until gtid_executed has the
// position. In PostgreSQL, it waits a second for the writers of its tables. If some remain, it waits until the
// standbys have replayed the log, and then for one more second. That assumes that no backend stalls for longer
// between its commit and showing it.
//
// A table is stale if its rows have changed without changes in the log. The others then stop, and steps 4 and 5
// are one transaction, so that no reader sees the stale table beside newer ones.
//
// The table gets its new columns in that transaction too. If the sync has created it, it also takes the types and the key
// of its staging table. A table of the user stops the sync instead, before the copy.
//
// # Filters, masks and exclusions
//
// The target stores the rules, so no run or repair can forget them. They are applied wherever rows leave the source: to
// copies, lookups, the fills of new columns, and changes. They can't wrap the source, because only a db.Trace knows the
// columns of a change. If they come to mean something else for a stored version, that table is stale in the same commit.
//
// Rules follow a rename before any row with the new name is used. In PostgreSQL, they remember IDs and numbers. In
// MySQL, a copy is ahead of the stream, so a second reader looks for renames in the log up to the present.
//
// The source applies exclusions itself, by the names that a rules.Excluder gives it. A version that it has described
// before it knew a new name is discarded, and so is a stream.
//
// # A log without migrations
//
// PostgreSQL doesn't log what ALTER TABLE does, and its catalog shows only the present. So a follower surveys the
// catalog after a chunk has arrived, and before it is applied. Each change then lies between two known versions of its
// table, and a db.Trace proves which columns it has. Without a proof, the table is stale.
//
// If the catalog has changed, nothing says where in the log that happened, only that it was before the present end.
// That is the mark. The changes up to the mark and the new versions are one commit. So the target commits only where
// the source is known to have had the same versions.
package replica
