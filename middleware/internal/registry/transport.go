package registry

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/mqbridge/mqb/internal/dial/oauth"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/route"
)

// transport logs in to one server, and limits the time and the size of its answers.
type transport struct {
	*api
	userInURL *url.Userinfo
}

// RoundTrip passes on only answers with a schema, since the library would hide Retry-After and quote
// secrets. The error is errNotFound or a *fault.Error.
func (t transport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(request.Context(), t.config.Timeout)
	defer cancel()

	request = request.Clone(ctx)
	if err := t.addHeaders(ctx, request.Header); fault.Classify(err) == fault.ClassPermanent {
		return nil, fault.Permanent(t.site.MaskError(err), "")
	} else if err != nil {
		return nil, fault.Connection(t.site.MaskError(err))
	}

	response, err := t.http.Do(request) // #nosec G704 -- the dialer applies the node's access rules
	if err != nil {
		return nil, fault.Connection(t.site.MaskError(fmt.Errorf("the registry is unreachable: %w", err)))
	}
	defer response.Body.Close()

	body, err := limit.ReadAll(response.Body, maxSchemaBytes)
	if err != nil {
		return nil, fault.Connection(t.site.MaskError(fmt.Errorf("read the answer of %s: %w", request.URL, err)))
	}

	hasSchema := gjson.GetBytes(body, "schema").Str != "" || request.Method == http.MethodPost && gjson.GetBytes(body, "id").Num != 0
	if response.StatusCode != http.StatusOK || !hasSchema {
		return nil, t.explain(request, response, body)
	}

	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

func (t transport) addHeaders(ctx context.Context, header http.Header) error {
	header.Set("Accept", header.Get("Accept")+", application/json")
	header.Set("Confluent-Accept-Unknown-Properties", "true") // otherwise Confluent Cloud hides GUIDs
	for name, value := range t.config.Headers {
		header.Set(name, value)
	}

	authorization, err := t.authorization(ctx)
	if authorization != "" {
		header.Set("Authorization", authorization)
	}

	return err
}

// explain returns the error of an answer without a schema.
func (t transport) explain(request *http.Request, response *http.Response, body []byte) error {
	var refusal sr.ResponseError
	_ = json.Unmarshal(body, &refusal) // a proxy may answer with anything

	_, credentials, _ := strings.Cut(request.Header.Get("Authorization"), " ")
	_, password, _ := request.BasicAuth()
	text := cmp.Or(refusal.Message, string(body))
	text = t.site.Spec.MaskText(text[:min(len(text), route.MaskedAnswerBytes)], route.Secret(credentials), route.Secret(password))
	err := t.site.MaskError(fmt.Errorf("%s %s: status %d: %.500q", request.Method, request.URL, response.StatusCode, strings.TrimSpace(text)))

	pause := throttle.AskedPause(response.StatusCode, response.Header)

	switch status := throttle.Meaning(response.StatusCode, pause); {
	case status == http.StatusNotFound && refusal.ErrorCode >= sr.ErrSubjectNotFound.Code && refusal.ErrorCode <= sr.ErrSchemaNotFound.Code:
		return errNotFound // the 404 of a proxy has no such code
	case status == http.StatusConflict && refusal.ErrorCode != 0:
		return fault.Permanent(err, "make the schema compatible with the earlier versions, or use another subject")
	case status == http.StatusUnprocessableEntity && refusal.ErrorCode != 0:
		return fault.Permanent(err, "")
	case status == http.StatusUnauthorized:
		t.tokens.Forget()
		err = fmt.Errorf("%w (check username and password, token or oauth2)", err)
	case status == http.StatusForbidden:
		err = fmt.Errorf("%w (%w)", err, errForbidden)
	case status < http.StatusBadRequest || status == http.StatusNotFound:
		err = fmt.Errorf("%w (this is not the answer of a schema registry: check url)", err)
	}

	return fault.Unavailable(throttle.NamePause(err, pause), pause)
}

func (t transport) authorization(ctx context.Context) (string, error) {
	switch user := cmp.Or(t.config.Username, t.userInURL.Username()); {
	case user != "":
		password, _ := t.userInURL.Password()
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+cmp.Or(t.config.Password.Reveal(), password))), nil
	case t.config.Token != "":
		return "Bearer " + t.config.Token.Reveal(), nil
	case t.config.OAuth2 == nil:
		return "", nil
	}

	client := t.config.OAuth2
	token, err := t.tokens.Token(ctx, &oauth.Settings{
		URLs: []string{client.TokenURL}, ClientID: client.ClientID, Secret: client.Secret.Reveal(), Scope: client.Scope,
		RefreshToken: client.RefreshToken.Reveal(), Params: client.Params,
		Keys: "oauth2", Sender: func() (*http.Client, error) { return t.http, nil },
	})
	if err != nil {
		return "", err
	}

	return "Bearer " + token.AccessToken, nil
}
