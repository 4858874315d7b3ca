// Shop is an mqbd with three types of its own. They read orders from a shop's API, charge each one
// once, and post the receipts.
//
//	go build -o mqbd ./examples/shop && ./mqbd
//	SHOP_URL=http://localhost:8080 mqbctl apply examples/shop/routes.yaml
package main

import (
	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/daemon"
)

func main() {
	daemon.Main(
		mqb.Input("shop_orders", openOrders),
		mqb.Handler("charge", charge),
		mqb.Output("shop_receipts", openReceipts),
	)
}
