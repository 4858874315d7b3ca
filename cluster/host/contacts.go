package host

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/security/access"
)

const (
	// contactIdleTime closes the connections after an outage. It is below the API's own time-out for idle clients.
	contactIdleTime = 30 * time.Second
	// contactDialTime limits a dial, which continues when its request has ended.
	contactDialTime = 5 * time.Second
)

// contacts sends the questions of an outage. Each node asks all others five times in a TTL, so it keeps a
// connection to each.
//
// An answer is still fresh. A connection carries one request at a time, and is closed if that times out. A process
// that has died has closed its connections, and a frozen one is as silent as on a new connection.
type contacts struct {
	credentials *nodeAccess
	client      *http.Client
}

func newContacts(credentials *nodeAccess) *contacts {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, contactDialTime)
		defer cancel()
		return credentials.dialMember(ctx, network, address)
	}

	transport := httpclient.NewTransport(httpclient.Node, access.Dialer{})
	transport.DialContext, transport.DialTLSContext, transport.IdleConnTimeout = dial, dial, contactIdleTime
	return &contacts{credentials: credentials, client: httpclient.NewClient(transport)}
}

// get implements api.Config.Contact.
func (c *contacts) get(ctx context.Context, address, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return nil, err
	}

	// Without a certificate, the handshake proves the token, which is never sent.
	if c.credentials.certificate != nil {
		request.URL.Scheme = "https"
		if tokens := c.credentials.tokens; tokens != nil {
			tokens.Get()[0].Authorize(request.Header)
		}
	}

	return c.client.Do(request)
}

func (c *contacts) close() { c.client.CloseIdleConnections() }
