package listen

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// Tokens are the bearer tokens that an input accepts. They are kept as digests, so that the time of a
// comparison doesn't show their length.
type Tokens [][sha256.Size]byte

// NewTokens returns the tokens of the setting bearer_token.
func NewTokens(tokens ...string) Tokens {
	return lists.Map(tokens, func(token string) [sha256.Size]byte { return sha256.Sum256([]byte(token)) })
}

// ValidateTokens reports the mistakes in the setting bearer_token.
func ValidateTokens(side route.Side, tokens, basicAuth []string) (errs []error) {
	refuse := route.NewRefuser(&errs)
	isInvalid := func(token string) bool {
		return token == "" || strings.TrimSpace(token) != token || !httpguts.ValidHeaderFieldValue(token)
	}

	refuse(slices.ContainsFunc(tokens, isInvalid), "bearer_token", "is empty, or cannot be a header", "no line breaks, and no spaces at its ends")
	refuse(len(tokens) > 0 && len(basicAuth) > 0, "bearer_token", "and basic_auth both need the header Authorization", "keep one of them")
	refuse(len(tokens) > 1 && side == route.Output, "bearer_token", "is a list, but an output sends one token", "keep one of them")

	return errs
}

var (
	errNoToken    = errors.New("the request has no bearer token")
	errWrongToken = errors.New("the bearer token is wrong")
)

// Check returns an error unless the request has one of the tokens. Without tokens, it accepts everybody.
func (t Tokens) Check(r *http.Request) error {
	if len(t) == 0 {
		return nil
	}

	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return errNoToken
	}

	got, matches := sha256.Sum256([]byte(strings.TrimLeft(token, " "))), 0
	for i := range t {
		matches |= subtle.ConstantTimeCompare(got[:], t[i][:])
	}

	if matches == 0 {
		return errWrongToken
	}

	return nil
}

// Authorize is Check, and rejects a request that fails it.
func (t Tokens) Authorize(w http.ResponseWriter, r *http.Request, log *slog.Logger) bool {
	err := t.Check(r)
	if err != nil {
		w.Header().Set("WWW-Authenticate", `Bearer realm="mqb"`)
		Unauthorized(w, r, log, err)
	}

	return err == nil
}

// Unauthorized answers with 401. The client and the log get the reason, so it must not quote the request.
func Unauthorized(w http.ResponseWriter, r *http.Request, log *slog.Logger, reason error) {
	LogUnauthorized(r, log, reason)
	http.Error(w, "unauthorized: "+reason.Error(), http.StatusUnauthorized)
}

// LogUnauthorized logs why a request was not admitted.
func LogUnauthorized(r *http.Request, log *slog.Logger, reason error) {
	log.Warn("unauthorized request", "client", r.RemoteAddr, "error", reason)
}
