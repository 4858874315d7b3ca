package http

import (
	"cmp"
	"net/http"
)

// RequestMethod returns the method with which an output sends a message that has no http_method.
func (c *Config) RequestMethod() string { return cmp.Or(c.Method, http.MethodPost) }
