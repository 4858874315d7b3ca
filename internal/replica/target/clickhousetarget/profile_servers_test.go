//go:build servers

package clickhousetarget

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/test/harness"
)

// newTargetWithProfile returns a target whose requests get the settings of a profile, unless they have their own.
func newTargetWithProfile(t *testing.T, profile string) *target {
	front := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: harness.ClickHouse(t).Addr})
		r.Out.URL.RawQuery = profile + "&" + r.Out.URL.RawQuery // the last value holds
	}})
	t.Cleanup(front.Close)

	to := newTarget(t)
	to.client.Address = front.URL
	return to
}

func TestAProfileCannotCutAScanShort(t *testing.T) {
	t.Parallel()
	to, count := newTargetWithProfile(t, "max_block_size=10&max_result_rows=20&result_overflow_mode=break"), 0
	err := to.selectRows(t.Context(), []string{"number"}, "FROM numbers(1000)", func(db.Row) error {
		count++
		return nil
	})
	if err != nil || count != 1000 {
		t.Fatalf("got %d of 1000 rows, and the error %v", count, err)
	}
}

func TestAProfileCannotHideABadRow(t *testing.T) {
	t.Parallel()
	to := newTargetWithProfile(t, "input_format_allow_errors_num=10")
	_, err := to.query(t.Context(), "SELECT * FROM "+rowsAsTable("id Int32", []byte("[1]\n[\"x\"]\n[3]\n")))
	if !clickhouse.IsDataError(err) {
		t.Fatalf("got %v, want an error about the second row", err)
	}
}

func TestALimitOfTheProfileHasAHint(t *testing.T) {
	t.Parallel()
	to := newTargetWithProfile(t, "max_rows_to_read=10&read_overflow_mode=break")
	_, err := to.query(t.Context(), "SELECT sum(number) FROM numbers(1000)")
	if err = wrapError("read", err); err == nil || !strings.Contains(err.Error(), "?max_rows_to_read=0") {
		t.Fatalf("got %v, want an error with a hint", err)
	}
}
