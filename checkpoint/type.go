package checkpoint

import (
	"context"

	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/route"
)

// Type is a kind of store, which routes name by its URL (checkpoint_store).
type Type struct {
	route.StoreType
	// Open connects to a store. The caller closes it.
	Open func(ctx context.Context, url string) (Store, error)
	// OwnState is as in connectors.Type.
	OwnState func(url string, rules *route.Access) durable.Server
}

// NewType returns the type of the stores that open returns.
func NewType[S Store](t route.StoreType, open func(ctx context.Context, url string) (S, error)) Type {
	return Type{StoreType: t, Open: func(ctx context.Context, url string) (Store, error) {
		store, err := open(ctx, url)
		if err != nil {
			return nil, err
		}

		return store, nil
	}}
}
