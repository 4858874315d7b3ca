// Package pipeline is one run of a partition: a reader, a middleware and a writer loop
// in one group. If one fails, the run ends. A loop is never restarted alone, since an
// epoch belongs to one run (invariant 6).
//
//	reader ═batch═▶ middleware ═batch═▶ writer + committer ─▶ settler
//
// Batches travel over channels of one slot, and the process's budget bounds their bytes
// (invariant 8). Each tier of sinks has its own committer. The writer loop treats all
// committers alike.
//
// # Committers
//
//   - txCommitter commits rows, position and fence together.
//   - partCommitter promises a part, creates it, and moves the position.
//   - deferredCommitter serves all other single outputs. It writes, and commits every checkpoint_interval.
//   - legsCommitter passes batches to the committers of several outputs.
//
// The source learns the durable position outside the write path: queues and callers at once, others at most
// once a second. A failed settlement is tried again without new records, or an idle input would never learn its
// last position.
//
// # Dead letters
//
// The id of a letter is <route uid>/<series>/<partition>/<ordinal>, with <series>:<output> if one of several
// outputs refused the record. If branches of a fanout share a dlq, some ids also end with @<hash>, so that each
// branch keeps its letter. A record that can't be read has an ordinal too. Otherwise all later numbers, and the
// names of parts, would depend on on_error.
//
// A letter is durable before the position passes its record. If the dlq fails, the partition stops there.
//
// A verdict is the decision to send a record to the dlq. It is committed before the letter is written, and the
// next owner follows it. So a record is never in both the dlq and a fenced output, even if that would accept it
// now. Refusals by outputs need a verdict, and so do those at or after a middleware that varies, such as lookup.
// Sources and other middlewares refuse the same records again, unless the route is changed between a crash and
// the next run.
//
// Verdicts are packed numbers with the first reason only, since a transaction may be refused row by row and a
// checkpoint record is small.
//
// # Callers
//
// The sender of a request waits for an answer. If all outputs can write concurrently, each call passes through
// the route in its own goroutine, without positions (calls.go). Otherwise calls are batched like other records,
// and answered when they are durable.
package pipeline
