package oauth

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
)

// login is one way to ask for a token.
type login struct {
	url   string
	style oauth2.AuthStyle
}

// logins returns all ways to ask, beginning with the accepted one.
func (s *Settings) logins(accepted login) (all []login) {
	styles := []oauth2.AuthStyle{oauth2.AuthStyleInHeader, oauth2.AuthStyleInParams}
	if s.PrefersForm {
		slices.Reverse(styles)
	}

	for _, address := range s.URLs {
		for _, style := range styles {
			if next := (login{address, style}); next == accepted {
				all = slices.Insert(all, 0, next)
			} else {
				all = append(all, next)
			}
		}
	}

	return all
}

// rotated has the hashes of the refresh tokens that a server has replaced. It outlasts the clients, since a route
// that tries again makes new ones. A server takes a second use for theft, and may revoke the user's whole grant.
var rotated sync.Map

var errRotates = fault.Permanent(
	cause.Mark(errors.New("get a token: the server replaces the refresh token at each use, and mqb can't keep the new one, since it never writes secrets"), cause.Cause{Kind: cause.Login}),
	"use client credentials, or turn rotation off for this client and get a new refresh token")

// refusedError means that the server has refused each form of login.
type refusedError struct{ error }

func (e refusedError) Unwrap() error { return e.error }

// IsFinal reports whether an error of Token lasts until somebody changes the settings or the server.
func IsFinal(err error) bool {
	return errors.As(err, new(refusedError)) || fault.Classify(err) == fault.ClassPermanent
}

// request tries the forms of login until one works. It needs c.fetching.
func (c *Client) request(ctx context.Context, s *Settings) (*oauth2.Token, error) {
	hash := sha256.Sum256([]byte(s.URLs[0] + " " + s.RefreshToken))
	if _, isSpent := rotated.Load(hash); isSpent {
		return nil, errRotates
	}

	sender, err := s.Sender()
	if err != nil {
		return nil, err
	}

	ctx = context.WithValue(ctx, oauth2.HTTPClient, sender)
	config := clientcredentials.Config{ClientID: s.ClientID, ClientSecret: s.Secret, Scopes: strings.Fields(s.Scope), EndpointParams: s.form()}

	var failures []failure
	for _, next := range s.logins(c.accepted) {
		config.TokenURL, config.AuthStyle = next.url, next.style
		token, err := config.Token(ctx)

		switch unanswered, isUnanswered := errors.AsType[*url.Error](err); {
		case isUnanswered:
			return nil, fmt.Errorf("get a token: %w", unanswered.Err) // without the URL, which may have a secret
		case err == nil && s.RefreshToken != "" && token.RefreshToken != s.RefreshToken:
			rotated.Store(hash, true)
			return nil, errRotates
		case err == nil:
			c.accepted = next
			return token, nil
		}

		// Some servers answer a login that they don't understand with 500, or with a web page.
		failed := readFailure(err)
		if failures = append(failures, failed); failed.isBusy() || failed.isTemporary() && next == c.accepted {
			break
		}
	}

	return nil, s.explain(failures)
}

// failure is an answer without a token.
type failure struct {
	status            int // 0 if it looked like a success
	code, description string
	header            http.Header
}

// errorCode matches codes such as invalid_client. Other texts may quote a secret.
var errorCode = regexp.MustCompile(`^[a-z]+_[a-z_]{1,40}$`)

func readFailure(err error) failure {
	answer, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return failure{}
	}

	return failure{answer.Response.StatusCode, errorCode.FindString(answer.ErrorCode), answer.ErrorDescription, answer.Response.Header}
}

func (f failure) isBusy() bool {
	return f.status == http.StatusServiceUnavailable || throttle.Meaning(f.status, throttle.AskedPause(f.status, f.header)) == http.StatusTooManyRequests
}

func (f failure) isTemporary() bool {
	return f.isBusy() || f.status == 0 || f.status == http.StatusRequestTimeout || f.status >= http.StatusInternalServerError
}

// explain names each different answer, because it can't know which form of login the server has understood.
func (s *Settings) explain(failures []failure) error {
	var answers []string
	for i, f := range failures {
		if !slices.ContainsFunc(failures[:i], func(earlier failure) bool { return earlier.status == f.status && earlier.code == f.code }) {
			answers = append(answers, s.describe(f))
		}
	}

	hint := "check " + s.Keys
	if s.RefreshToken != "" && slices.ContainsFunc(failures, func(f failure) bool { return f.code == "invalid_grant" }) {
		hint = "get a new refresh token: this one has expired, was revoked, or was replaced by a server that rotates them"
	}

	err := errors.New("get a token: the identity provider answered " + strings.Join(answers, ", and to another form of login "))
	if slices.ContainsFunc(failures, func(f failure) bool { return !f.isTemporary() }) {
		err = cause.Mark(fmt.Errorf("%w (%s)", err, hint), cause.Cause{Kind: cause.Login, Hint: hint})
	}

	if last := failures[len(failures)-1]; slices.ContainsFunc(failures, failure.isTemporary) {
		return fault.Unavailable(err, throttle.AskedPause(last.status, last.header))
	}

	return refusedError{err}
}

func (s *Settings) describe(f failure) string {
	if f.status == 0 {
		return "without a token"
	}

	text := fmt.Sprintf("%d %s", f.status, http.StatusText(f.status))
	if f.code != "" {
		text += ": " + f.code
	}

	if s.Quotes && f.description != "" {
		basic := base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(s.ClientID) + ":" + url.QueryEscape(s.Secret)))
		text += fmt.Sprintf(" %q", strings.ReplaceAll(f.description, basic, "***"))
	}

	return text
}
