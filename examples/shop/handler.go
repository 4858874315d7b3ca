package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/mqbridge/mqb"
)

// charge replaces an order by the receipt of its payment.
func charge(ctx context.Context, payments *apiConfig, m mqb.Message) error {
	id, err := orderID(m.Payload())
	if err != nil {
		return mqb.BadRecord(err)
	}

	receipt, err := mqb.Once(ctx, "charge/"+id, func(ctx context.Context, _ string) ([]byte, error) {
		return payments.call(ctx, http.MethodPost, "", m.Payload())
	})
	if err != nil {
		return err
	}

	m.SetPayload(receipt)
	return nil
}

func orderID(payload []byte) (string, error) {
	var order struct {
		ID string `json:"id"`
	}
	if err := json.Unmarshal(payload, &order); err != nil {
		return "", err
	}

	if order.ID == "" {
		return "", errors.New("the order has no id")
	}

	return order.ID, nil
}
