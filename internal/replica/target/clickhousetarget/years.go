package clickhousetarget

import (
	"bytes"
	"context"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/db/clickhouse/clickhousejson"
)

// findWideTypes asks the server once which types hold the years 1 to 9999. Older ones move such a value to 1900 or 2299
// without an error.
func (t *target) findWideTypes(ctx context.Context) (wide clickhousejson.WideTypes, err error) {
	if known := t.wideTypes.Load(); known != nil {
		return *known, nil
	}

	if wide.Date32, err = t.keepsValues(ctx, "Date32", "0001-01-01", "9999-12-31"); err != nil {
		return wide, err
	}

	if wide.DateTime64, err = t.keepsValues(ctx, "DateTime64(6, 'UTC')", "0001-01-01T00:00:00.000001Z", "9999-12-31T23:59:59.999999Z"); err != nil {
		return wide, err
	}

	t.wideTypes.Store(&wide)
	return wide, nil
}

// keepsValues sends two values in the way of rows, and reports whether they return unchanged.
func (t *target) keepsValues(ctx context.Context, typ, first, last string) (bool, error) {
	rows := []byte(`["` + first + "\"]\n[\"" + last + `"]`)
	answer, err := t.query(ctx, "SELECT v FROM "+rowsAsTable("v "+typ, rows)+" ORDER BY v FORMAT "+rowFormat)
	if clickhouse.IsDataError(err) {
		return false, nil
	}

	return bytes.Equal(bytes.TrimSpace(answer), rows), err
}
