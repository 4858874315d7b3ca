// Package advice follows the advice of internal/failure/remedy as an operator would. Each trial has four steps:
//
//  1. It causes the trouble with the real programs and servers.
//  2. take finds the commands and the cost in what mqb says.
//  3. lab.follow runs the commands. One that asks for confirmation must first show the same cost.
//  4. advice.check compares what was lost or doubled with that cost.
//
// A trial must know that the route has finished before it counts. So it waits for a last record of each partition.
package advice
