// Package once remembers the effects of handlers in the coordinator, so that none runs twice.
// It is part of the engine; programs use mqb.Once.
//
// Each key has one entry. An effect takes four steps:
//
//  1. Store Started, if there is no entry and the run still owns its partition.
//  2. Check the gate. If it is closed, remove the entry.
//  3. Run the effect.
//  4. Replace the entry by the result, if nobody has changed it. This step has no fence.
//
// A Started entry is in doubt only if its run has ended. Otherwise the key is running in another partition or
// worker, and the call waits. Entries expire by their number, not by a clock (trim.go).
//
// The entries are in the coordinator because the ownership that fences them is there. They belong to the name
// of the route, so that creating a route again repeats no effect.
package once
