package route

import "strings"

// IsUnknownType reports whether the error is about an endpoint, middleware or handler that this
// program doesn't have. A program with other types may accept the file.
func (e *ConfigError) IsUnknownType() bool {
	switch e.Msg {
	case "unknown endpoint", "unknown middleware", "unknown handler":
		return true
	}

	return strings.HasPrefix(e.Msg, "endpoint ") && strings.HasSuffix(e.Msg, " is not built yet")
}
