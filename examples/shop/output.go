package main

import (
	"context"
	"net/http"

	"github.com/mqbridge/mqb"
)

// receiptWriter posts each batch as JSON lines.
type receiptWriter struct {
	api   *apiConfig
	lines []byte
}

func openReceipts(_ context.Context, api *apiConfig) (mqb.Writer, error) {
	return &receiptWriter{api: api}, nil
}

func (w *receiptWriter) Write(_ context.Context, m mqb.Message) error {
	w.lines = append(append(w.lines, m.Payload()...), '\n')
	return nil
}

func (w *receiptWriter) Flush(ctx context.Context) error {
	_, err := w.api.call(ctx, http.MethodPost, "", w.lines)
	w.lines = nil
	return err
}

func (*receiptWriter) Close() error { return nil }
