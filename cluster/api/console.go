package api

// ConsoleCodePath is the call that returns a ConsoleCode. Its method is POST, and any role may use it.
const ConsoleCodePath = "/v1/console/code"

// ConsoleCode signs one browser in, as the client that has asked for it.
type ConsoleCode struct {
	// Path is the page that uses the code.
	Path string `json:"path"`
}
