// Package heap limits the memory of a program, and how often it collects garbage.
package heap

import "runtime/debug"

const (
	// headroom is the memory for the Go heap in addition to the messages. The whole process may use
	// 64 MiB in addition. The rest is for the program and its stacks.
	headroom = 36 << 20
	// spare is how much garbage is worth a collection.
	spare = 32 << 20
)

// ballast is never touched, so it takes no memory. But the collector believes that it does, and
// waits until there is as much garbage. A route for HTTP requests has few objects that live, so
// there would be dozens of collections a second. It is allocated before main, which also saves
// the collections of the start.
var ballast = make([]byte, spare)

// Limit reserves memory for messages, and limits that of the process.
func Limit(messages int64) {
	debug.SetMemoryLimit(messages + headroom + int64(len(ballast)))
}
