package auth

import "context"

// Client is an authenticated client of a node.
type Client struct {
	Name string
	Role Role

	token *Token // nil if the client has authenticated in another way
}

// Client returns the client that has this token.
func (t *Token) Client() Client { return Client{Name: t.String(), Role: t.Role, token: t} }

type clientKey struct{}

// WithClient returns the context of a request whose client is authenticated.
func WithClient(ctx context.Context, client Client) context.Context {
	return context.WithValue(ctx, clientKey{}, client)
}

// ClientFrom returns the client of WithClient.
func ClientFrom(ctx context.Context) (Client, bool) {
	client, ok := ctx.Value(clientKey{}).(Client)
	return client, ok
}
