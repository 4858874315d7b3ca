package azure

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

// newContainer returns a client with the credentials of the settings. It sends no request.
func (s *settings) newContainer(client *rest.Client) (*container.Client, error) {
	address := s.endpoint + "/" + s.container
	options := &container.ClientOptions{ClientOptions: azcore.ClientOptions{
		Transport: client, Retry: policy.RetryOptions{MaxRetries: -1}, // see rest.Retry
		PerCallPolicies:                 []policy.Policy{pinVersion{}},
		InsecureAllowCredentialWithHTTP: true, // only if somebody names such an endpoint
	}}

	switch {
	case s.isAnonymous:
		return container.NewClientWithNoCredential(address, options)
	case s.key != "":
		key, err := container.NewSharedKeyCredential(s.account, s.key)
		if err != nil {
			return nil, errors.New("the key of the account is not in base64 (copy it again)")
		}

		return container.NewClientWithSharedKeyCredential(address, key, options)
	case s.signature != "":
		query, err := encodeSignature(s.signature)
		if err != nil {
			return nil, err
		}

		return container.NewClientWithNoCredential(address+"?"+query, options)
	}

	identity, err := s.findIdentity(client.ForSignIn(s.hasOwnLogin))
	if err != nil {
		return nil, err
	}

	return container.NewClient(address, boundedSignIn{identity}, options)
}

const apiVersion = "2023-11-03"

// pinVersion asks for a version of the API that all regions and emulators have. The SDK asks for the newest.
type pinVersion struct{}

func (pinVersion) Do(request *policy.Request) (*http.Response, error) {
	maps.Copy(request.Raw().Header, http.Header{"x-ms-version": {apiVersion}}) // the SDK writes the name in lower case
	return request.Next()
}

// findIdentity returns an identity in Microsoft Entra ID.
func (s *settings) findIdentity(client *http.Client) (azcore.TokenCredential, error) {
	options := azcore.ClientOptions{Transport: client}
	options.Cloud.ActiveDirectoryAuthorityHost = rest.Variable("AZURE_STORAGE_AUTHORITY_HOST", "AZURE_AUTHORITY_HOST")

	// Only the operator can name an authority, so Microsoft need not be asked whether it knows it.
	principal := &azidentity.ClientSecretCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true}
	if s.hasOwnLogin {
		return azidentity.NewClientSecretCredential(s.tenant, s.clientID, s.clientSecret, principal)
	}

	tenant := rest.Variable("AZURE_STORAGE_TENANT_ID", "AZURE_STORAGE_AUTHORITY_ID", "AZURE_TENANT_ID", "AZURE_AUTHORITY_ID")
	clientID := rest.Variable("AZURE_STORAGE_CLIENT_ID", "AZURE_CLIENT_ID")
	secret := rest.Variable("AZURE_STORAGE_CLIENT_SECRET", "AZURE_CLIENT_SECRET")
	switch token := rest.Variable("AZURE_STORAGE_TOKEN"); {
	case token != "":
		return fixedToken(token), nil
	case rest.Variable("AZURE_FEDERATED_TOKEN_FILE") != "":
		return azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{
			ClientOptions: options, TenantID: tenant, ClientID: clientID, DisableInstanceDiscovery: true,
		})
	case secret != "":
		return azidentity.NewClientSecretCredential(tenant, clientID, secret, principal)
	case rest.IsOn("AZURE_USE_AZURE_CLI"):
		return azidentity.NewAzureCLICredential(nil)
	case rest.Variable("AZURE_MSI_ENDPOINT", "AZURE_IDENTITY_ENDPOINT", "AZURE_FABRIC_TOKEN_SERVICE_URL") != "":
		return nil, errors.New("AZURE_MSI_ENDPOINT, AZURE_IDENTITY_ENDPOINT and AZURE_FABRIC_TOKEN_SERVICE_URL are not supported (use IDENTITY_ENDPOINT and IDENTITY_HEADER)")
	case managedIdentity() != nil:
		return azidentity.NewManagedIdentityCredential(&azidentity.ManagedIdentityCredentialOptions{ClientOptions: options, ID: managedIdentity()})
	}

	return azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true})
}

// managedIdentity returns the one that a variable of mq-bridge selects, or nil.
func managedIdentity() azidentity.ManagedIDKind {
	switch resource, object, client := rest.Variable("AZURE_MSI_RESOURCE_ID"), rest.Variable("AZURE_OBJECT_ID"), rest.Variable("AZURE_STORAGE_CLIENT_ID"); {
	case resource != "":
		return azidentity.ResourceID(resource)
	case object != "":
		return azidentity.ObjectID(object)
	case client != "":
		return azidentity.ClientID(client)
	}

	return nil
}

type fixedToken string

func (t fixedToken) GetToken(context.Context, policy.TokenRequestOptions) (azcore.AccessToken, error) {
	return azcore.AccessToken{Token: string(t), ExpiresOn: time.Now().Add(time.Hour)}, nil
}

// boundedSignIn limits the time of a sign-in, and marks its errors.
type boundedSignIn struct{ azcore.TokenCredential }

func (b boundedSignIn) GetToken(ctx context.Context, options policy.TokenRequestOptions) (azcore.AccessToken, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*rest.SignInTimeout) // it takes two requests
	defer cancel()

	token, err := b.TokenCredential.GetToken(ctx, options)
	if err != nil {
		return token, rest.SignInError{Err: err}
	}

	return token, nil
}
