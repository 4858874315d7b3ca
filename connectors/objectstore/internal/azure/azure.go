// Package azure is the blob.Store of Azure Blob Storage, with or without a hierarchical namespace.
package azure

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

type store struct {
	at        blob.Location
	endpoint  string
	client    *rest.Client
	container *container.Client
}

func open(at blob.Location, given settings, options blob.Options) (_ blob.Store, err error) {
	if err := given.complete(options.Rules); err != nil {
		return nil, err
	}

	s := &store{at: at, endpoint: given.endpoint, client: rest.NewClient(options)}
	s.container, err = given.newContainer(s.client)
	return s, err
}

func (s *store) String() string {
	return strings.TrimSuffix(s.at.Root+s.at.Prefix, "/") + "?endpoint=" + s.endpoint
}

func (s *store) Close() error { return s.client.Close() }

// call makes a call of the SDK, with retries. It drops the text of a refusal, which may repeat the signature.
func call[T any](ctx context.Context, send func() (T, error)) (T, error) {
	return rest.Retry(ctx, func() (T, error) {
		result, err := send()
		if refusal, ok := errors.AsType[*azcore.ResponseError](err); ok {
			err = rest.StatusError{Status: refusal.StatusCode, Code: refusal.ErrorCode, RetryAfter: refusal.RawResponse.Header.Get("Retry-After")}
		}

		return result, err
	})
}

// remedies are errors that an operator has to fix.
var remedies = map[string]blob.Failure{
	"AuthorizationPermissionMismatch": {
		Kind: blob.Denied, Remedy: "assign the role Storage Blob Data Contributor, or use a SAS that allows read, write and list",
		ReadRemedy: "assign the role Storage Blob Data Reader, or use a SAS that allows read and list",
	},
	"AuthorizationResourceTypeMismatch":  {Remedy: "use a SAS for both containers and objects"},
	"AuthorizationFailure":               {Remedy: "check the credentials, and that the firewall of the account admits the node"},
	"AuthenticationFailed":               {Remedy: "correct the key, renew the SAS, or correct the clock of the node"},
	"KeyBasedAuthenticationNotPermitted": {Remedy: "use a service principal or a managed identity"},
	"PublicAccessNotPermitted":           {Remedy: "use credentials instead of anonymous=true"},
	"ContainerNotFound":                  {Remedy: "create the container, or correct its name"},
	"InvalidResourceName":                {Kind: blob.Unusable, Remedy: "correct the name of the container or the prefix"},
	"BlobArchived":                       {ReadRemedy: "rehydrate the blob from the archive, or move it out of the prefix"},
}

func (*store) Explain(err error) blob.Failure {
	answer := rest.AnswerOf(err)
	failure := remedies[answer.Code]
	if errors.As(err, new(rest.SignInError)) || answer.Status == http.StatusUnauthorized {
		failure.Remedy = "check the credentials: account_key, sas_token, a service principal or the identity of the machine"
	}

	return rest.Explain(err, failure)
}

// valueOf returns the zero value for a field that an answer omits.
func valueOf[T any](field *T) (value T) {
	if field != nil {
		value = *field
	}

	return value
}
