#!/bin/sh
# Copy a database without addresses and phone numbers, and with the orders of one tenant. Each run catches up.
#
#   export MQB_MASK_KEY=$(openssl rand -hex 32)   # keep it for the next run
#   DATABASE_URL=postgres://user:password@host/db STAGING=postgres://user:password@staging/db examples/masked-copy.sh
mqbctl sync "$DATABASE_URL" "$STAGING" --drain --where 'orders: tenant == 7' --mask users.email=hash --mask users.phone=null
