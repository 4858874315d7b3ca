#!/bin/sh
# Load a CSV file into a new table, whose columns get their types from the values.
#
#   DATABASE_URL=postgres://user:password@host/db examples/csv-to-new-table.sh
mqbctl copy orders.csv "$DATABASE_URL?table=orders" --create
