// Package resume has what the engine and the built-in connectors agree on about the place where a run resumes,
// beyond the public contracts: where a partition starts, when an output may cut off what it hasn't committed,
// how a checkpoint record moves between stores, and how an output that has lost commits is noticed.
package resume
