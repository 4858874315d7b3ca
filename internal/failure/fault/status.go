package fault

import "errors"

// The metadata of a message that the service of a request has refused.
const (
	RequestErrorKey  = "mqb.request.error"
	RequestStatusKey = "mqb.request.status"
)

// statusError has the code with which a service has answered.
type statusError struct {
	error
	status string
}

func (e *statusError) Unwrap() error { return e.error }

// WithStatus notes the code of a service's answer, such as the HTTP status 404.
func WithStatus(err error, status string) error { return &statusError{err, status} }

// StatusOf returns the code that was given to WithStatus, or "".
func StatusOf(err error) string {
	if answered, ok := errors.AsType[*statusError](err); ok {
		return answered.status
	}

	return ""
}
