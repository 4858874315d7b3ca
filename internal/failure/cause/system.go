package cause

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"syscall"
)

// OfSystem recognizes the errors of the network and of files.
func OfSystem(err error) Cause {
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return Cause{Kind: Certificate}
	}

	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" || errors.As(err, new(*net.DNSError)) {
		return Cause{Kind: Unreachable}
	}

	var file string
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		file = failed.Path
	}

	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return Cause{Kind: Full}
	case errors.Is(err, syscall.EROFS):
		return Cause{Kind: ReadOnly}
	case errors.Is(err, fs.ErrNotExist):
		return Cause{Kind: Missing, Object: Named("path", file)}
	case errors.Is(err, fs.ErrPermission):
		return Cause{Kind: Permission, Object: Named("path", file)}
	}

	return Cause{}
}

// OfStatus recognizes the answer of an HTTP server. object is what the request asked for.
func OfStatus(status int, object string) Cause {
	switch status {
	case http.StatusUnauthorized:
		return Cause{Kind: Login}
	case http.StatusForbidden:
		return Cause{Kind: Permission}
	case http.StatusNotFound, http.StatusGone:
		return Cause{Kind: Missing, Object: object}
	case http.StatusTooManyRequests:
		return Cause{Kind: Overloaded}
	case http.StatusInsufficientStorage:
		return Cause{Kind: Full}
	}

	return Cause{}
}

// Rule gives the errors that match Err a cause.
type Rule struct {
	Err    error
	Kind   Kind
	Object string
}

// Match returns the cause of the first rule that matches an error.
func Match(err error, rules []Rule) Cause {
	for _, rule := range rules {
		if errors.Is(err, rule.Err) {
			return Cause{Kind: rule.Kind, Object: rule.Object}
		}
	}

	return Cause{}
}
