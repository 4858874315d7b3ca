package route

// The syntax of routes has short forms that expand to these types. They say nothing about what a
// type does: that is in its declaration.
const (
	// pathScheme is the scheme of a URI that is only a path.
	pathScheme = "file"
	// filterShorthand is added by Copy.Filter. As a key, it is short for {expression: …}.
	filterShorthand = "filter"
	// dlqShorthand is added by Copy.DeadLetters, and by a mirror.
	dlqShorthand = "dlq"
	// responseShorthand is the output of a consumer of mq-bridge that has a fixed response.
	responseShorthand = "static"
)
