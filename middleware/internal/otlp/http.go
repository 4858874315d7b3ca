package otlp

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"google.golang.org/protobuf/proto"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/tracing"
)

const maxResponseBytes = 64 << 10

type httpTransport struct {
	settings *Settings
	client   *http.Client
}

func openHTTP(settings *Settings, site connectors.Site) (transport, error) {
	client, err := site.HTTPClient(settings.tls)
	return httpTransport{settings, client}, err
}

func (t httpTransport) Close() { t.client.CloseIdleConnections() }

func (t httpTransport) send(ctx context.Context, spans *exportRequest) (*exportResponse, error) {
	request, err := t.newRequest(ctx, spans)
	if err != nil {
		return nil, err
	}

	answer, err := t.client.Do(request)
	if err != nil {
		if failed, ok := errors.AsType[*url.Error](err); ok {
			err = failed.Err // the URL may have a token
		}

		return nil, err
	}
	defer answer.Body.Close()

	// The status decides. The body only tells of a partial success.
	var response exportResponse
	body, _ := io.ReadAll(io.LimitReader(answer.Body, maxResponseBytes))
	switch code := answer.StatusCode; {
	case code == http.StatusTooManyRequests, code >= http.StatusBadGateway && code <= http.StatusGatewayTimeout:
		return nil, fmt.Errorf("HTTP status %d", code)
	case code/100 != 2:
		return nil, fmt.Errorf("%w: HTTP status %d", tracing.ErrRejected, code)
	case proto.Unmarshal(body, &response) != nil:
		response.Reset()
	}

	return &response, nil
}

func (t httpTransport) newRequest(ctx context.Context, spans *exportRequest) (*http.Request, error) {
	body, err := proto.Marshal(spans)
	if err != nil {
		return nil, err
	}

	header := http.Header{}
	for name, value := range t.settings.headers {
		header.Set(name, value)
	}

	header.Set("Content-Type", "application/x-protobuf")
	if t.settings.compresses {
		var compressed bytes.Buffer
		writer := gzip.NewWriter(&compressed)
		_, _ = writer.Write(body) // a buffer doesn't fail
		_ = writer.Close()

		body = compressed.Bytes()
		header.Set("Content-Encoding", "gzip")
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, t.settings.endpoint.String(), bytes.NewReader(body))
	if err == nil {
		request.Header = header
	}

	return request, err
}
