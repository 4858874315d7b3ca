// Package checkpoint stores how far each partition was read, and fences off old owners
// of the partition. A Store implements three calls. Claim and Commit exist only here
// and work with every store. docs/design/overview.md shows their place in the protocol.
//
// It is part of the engine. To run routes in a program, use the package mqb.
//
// # Lost replies
//
// After a conflict or a lost reply, [Commit] reads the record:
//
//   - A higher epoch, or our epoch with another run: the run is fenced.
//   - Our run, the next version and the same content: it was written. The whole record is compared, because a
//     late write of an earlier try has the same epoch, run and version.
//   - Our run and the next version, but other content: an earlier try arrived late, and is replaced.
//   - The version that we hold: it was not written, and the run ends with the store's error.
//   - A lower version or epoch, a wrong checksum, or nothing: the record went back ([ErrRegressed]).
//
// # Records that can't be trusted
//
// A record names its cluster, route, series and source. So two clusters on one store stop with [ErrForeign]
// instead of overtaking each other. A damaged record is an error too: falling back to an older one would repeat
// records.
//
// The coordinator remembers the last claim as a [Floor], and a claim refuses a record below it. The floor rises
// after each claim and each normal end of a run. With Kafka, it also rises when a run fails.
//
// # Being fenced
//
// A fenced run ends quietly, and its node reads the owner key. If the node still owns the partition, an
// operator fenced the run or the coordinator was restored. The node then deletes its owner key, raises the
// counter to the epoch in the store, and acquires the partition again.
//
// # Frozen owners hold locks
//
// No PostgreSQL time-out disconnects a client that froze inside COPY. A run has no session of its own, since
// partitions share connections. So the record names a random lock that each transaction of the run takes, and a
// claim ends the session that holds it. That also works behind a pooler. Three cases remain:
//
//   - If the transaction ends at that very moment, the claim may end the session's next one, even of another
//     route. That run starts again from its record.
//   - An owner that wakes up after the claim can begin a transaction, which the fence refuses. If it freezes
//     again before that, no claim knows its lock. PostgreSQL ends it after a minute, but not inside COPY, and
//     MySQL after wait_timeout.
//   - The first release names a session by its process id. Later ones can end such a session, but it can't end
//     theirs, and waits for the same time-outs.
//
// # Answers from the past
//
// A server that hasn't heard of its successor still answers reads, so each store confirms them. Kafka reads up to a
// message that it has just written, MongoDB reads linearizably, PostgreSQL commits a lock or an undone insert, and
// MySQL updates a barrier row. Callers that don't need this use internal/resume/staleread.
//
// A PostgreSQL commit whose wait for the standbys is canceled fails like one whose reply was lost. A repeated message
// is skipped only if the transaction that moves the position sees its id.
package checkpoint
