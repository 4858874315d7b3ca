routes:
  orders:
    input:
      shop_orders: {url: "${SHOP_URL}/orders"}
    handler:
      charge: {url: "${SHOP_URL}/charges", token: "${SHOP_TOKEN:-}"}
    output:
      shop_receipts: {url: "${SHOP_URL}/receipts"}
