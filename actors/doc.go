// Package actors runs partitions. It is a tree of supervised actors on hollywood's local
// engine.
//
//	nodeActor ─ routeActor/<route> ─ partitionActor/<route>/<partition>
//	                                     └ one attempt at a time: a goroutine group
//
// Actors only exchange small control messages. Each names the attempt it belongs to. Payload
// never passes through a mailbox. Actors do no I/O, and stop work with contexts. The ID of an
// actor is never reused.
//
// The package is part of mqb's engine. To run routes in a program, use the package mqb.
//
// The packages below it know no actors:
//
//   - pipeline moves the records of one run.
//   - aside stores the bad records that an operator has set aside.
//   - internal/assembly opens the connectors, steps and stores of a route.
//   - internal/replay sends dead letters through the rest of their route.
//   - internal/lag measures how far behind partitions are.
//
// # Supervision
//
// We don't use hollywood's supervision: its restart limit ends the process, and its Poison loses messages.
// Instead, each actor has a life, which is a context within its parent's life. The parent of the top actor is the Node.
//
//  1. A panic in a message, or in a goroutine of the actor, ends its life and the lives of all actors below it.
//     None of them gets another message.
//  2. Their attempts drain as in a hand-off, with the same deadlines. Each partition then deletes its owner key.
//     It asks the coordinator for that key, because its own state may be wrong.
//  3. The actor that has panicked backs off. The pause doubles with each panic in a row, and Timing.Intensity
//     panics make it a quarantine. A row ends when an actor lives for Timing.Period.
//  4. The parent starts a new actor from the assignments that the node has read from the coordinator.
//
// The first three steps need no message, so a further panic can't prevent them. A new actor of a partition
// waits until the old one has gone. A partition that is wedged thus delays only itself.
//
// A panic in a run, or in work that it shares with other runs, is an error of class bug (internal/failure/panics).
// It ends the run, and the actor retries as after other errors.
//
// # States of a partition
//
// The actor of a partition is in one of eight states. An attempt runs in those with capitals.
//
//	              retry, change                idle
//	waiting ───────────────────────▶ RUNNING ─────────▶ FALLING ASLEEP ◀──┐
//	   ▲                             │ │ │ ▲              │   │           │ idle
//	   └─────────── failure ─────────┘ │ │ │              │   │ stored    │
//	                                   │ │ │ ended        │   ▼           │
//	   ┌──────── end of input ─────────┘ │ │       change │ asleep        │
//	   │                          change ▼ │              │               │
//	   │                             RESTARTING ◀─────────┘               │
//	   ▼                                                                  │
//	  done ───────────────────────────────────────────────────────────────┘
//
//	done ── change, lost lease ──▶ RUNNING ◀── listed again ── asleep
//
//	any with an attempt ── stop ──▶ STOPPING ── ended ──▶ leaving ◀── stop ── any other
//
// An attempt may end otherwise than it was asked to. Unless the actor is stopping, a stored sleep always
// leads to asleep. An attempt that fails to store one leads to waiting or done.
//
// # Several outputs
//
// Each output (leg) has its own record, and the route's record has the position of the slowest leg. Reading
// resumes there, and the other legs skip what they have passed. That is safe only if each record takes the same
// path again:
//
//   - If a switch may choose differently, its choices are committed before a leg gets the batch, and later runs
//     follow them. That applies after request, lookup or aggregate, to expressions that vary, and to rows that
//     may be updated.
//   - If such records have no stable numbers, or come after pack, split or unpack, the legs skip nothing and
//     are at-least-once. Each moves its record back to the route's position before anything is read.
//   - If a record may be refused only the first time, its verdict and its letter are written before a leg gets
//     the batch.
//
// Legs that change the same table take turns: one gets a message only when all earlier ones are durable in the
// others. A lookup or a random filter may leave a record out and accept it after a crash. So the legs of a
// switch after it commit the end of a turn before it begins. The legs of a fanout don't, and may write that record
// late.
//
// If a leg fails, the whole run fails, since a queue can't repeat a message for one output only.
//
// # Changed routes
//
// A changed route is a new generation. The old one first finishes the part that it has promised. It runs on
// only if the change would otherwise skip or repeat records of a leg that is ahead (leg_changes.go), because
// people often change a route whose old output is broken.
//
// A leg keeps its record, the ids of its messages and its inbox through a change. It is recognized by its
// endpoint, by its target (the keys with free text, such as url and table), or by its name. A database may
// still have the record of an earlier leg with the same name. So each leg stores the epoch of its first run,
// and doesn't take an older record as a sign that its database has moved.
//
// A single transactional output keeps the route's record itself, and several outputs share one in the route's
// store. The first run after such a change claims the old record, copies it, and then moves the claimed mark.
package actors
