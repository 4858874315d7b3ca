package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"

	"github.com/mqbridge/mqb"
)

// orderReader reads pages of orders. The shop lists those that follow an id.
type orderReader struct {
	api   *apiConfig
	after string
}

func openOrders(_ context.Context, api *apiConfig, after []byte) (mqb.Reader, error) {
	return &orderReader{api: api, after: string(after)}, nil
}

func (r *orderReader) Read(ctx context.Context) ([]mqb.Record, error) {
	body, err := r.api.call(ctx, http.MethodGet, "?after="+url.QueryEscape(r.after), nil)
	if err != nil {
		return nil, err
	}

	var page []json.RawMessage
	if err := json.Unmarshal(body, &page); err != nil {
		return nil, err
	}

	if len(page) == 0 {
		return nil, io.EOF
	}

	var records []mqb.Record
	for _, payload := range page {
		if r.after, err = orderID(payload); err != nil {
			return records, mqb.Stop(err) // without an id, there is no position
		}

		records = append(records, mqb.Record{Payload: payload, Position: []byte(r.after)})
	}

	return records, nil
}

func (*orderReader) Close() error { return nil }
