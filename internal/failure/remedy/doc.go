// Package remedy has all advice that resets, drops, skips, repeats or deletes. Operators do what an error says, so
// each piece of advice here follows three rules:
//
//   - It names the narrowest remedy that works, and a remedy that loses nothing comes first.
//   - It says what the remedy costs, in records if that is known.
//   - It advises dropping a record only if the record itself is at fault.
//
// Each trouble is one exported function, which returns the hint of an error. Commands are complete and in backticks.
// Only the words FILE, SOURCE and TARGET are left to the reader, since a node doesn't know the first, and the others have passwords.
// If a connector names no way out of a gap, the run adds one.
//
// Each trouble has a trial in test/advice, which follows the advice and counts the records. The trial finds the cost by
// its verb: a remedy "skips" what the output never gets, "reads … again" what it gets twice, and "deletes" what was stored.
// A test in test/repository fails for such advice elsewhere, and for a trouble without a trial.
package remedy
