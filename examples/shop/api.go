package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/mqbridge/mqb"
)

// apiConfig has the keys of all three types.
type apiConfig struct {
	URL   string     `yaml:"url" required:"true" names:"url"`
	Token mqb.Secret `yaml:"token"`
	TLS   mqb.TLS    `yaml:"tls"`
}

const maxAnswerBytes = 1 << 20

// call sends a request. It marks only those errors after which the shop has certainly done nothing.
func (c *apiConfig) call(ctx context.Context, method, query string, body []byte) ([]byte, error) {
	client, err := mqb.HTTPClient(ctx, c.TLS)
	if err != nil {
		return nil, mqb.Stop(err)
	}

	request, err := http.NewRequestWithContext(ctx, method, c.URL+query, bytes.NewReader(body))
	if err != nil {
		return nil, mqb.Stop(err)
	}

	request.Header.Set("Authorization", "Bearer "+c.Token.Reveal())
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	failure := fmt.Errorf("the shop answered %s", response.Status)
	switch response.StatusCode {
	case http.StatusOK:
		return io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	case http.StatusTooManyRequests:
		return nil, mqb.Retry(failure)
	case http.StatusUnprocessableEntity:
		return nil, mqb.BadRecord(failure)
	case http.StatusUnauthorized:
		return nil, mqb.Stop(failure)
	}

	return nil, failure
}
