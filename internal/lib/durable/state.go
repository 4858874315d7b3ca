package durable

import "context"

// Server is a server in which a route keeps state of mqb's own, such as positions.
type Server struct {
	// Key is the same for all routes that one connection can serve, for example their URL. It is never shown,
	// so it may have secrets. Servers with one key must have the same kind of Inspect.
	Key string
	// States belong to one route. They need not exist yet.
	States []State
	// Inspect connects once, and gets the states of all routes with this key. It changes nothing. It may
	// return a part of the report together with an error.
	Inspect func(ctx context.Context, states []State) (Report, error)
}

// State is a table, a topic or the like, by the name that Server.Inspect expects.
type State struct {
	Name string
	// Guards is the data in the same server that depends on the state, or "" if that is elsewhere or unknown.
	Guards string
}

// Report is the result of Server.Inspect.
type Report struct {
	// Address names the server, without secrets.
	Address    string
	Weaknesses []Weakness
}

// Weakness is a state that is less durable than the data that it guards.
type Weakness struct {
	Problem string
	// Advice leads up to Fix, such as "pause the route, then run".
	Advice string
	// Fix is one line of commands or statements, which works as it is written.
	Fix string
}
