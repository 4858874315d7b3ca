package mysqlcdc_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestPartitionsNeedASnapshot(t *testing.T) {
	for _, consume := range []string{"capture_new", "capture_all"} {
		_, err := route.DecodeRoute("r", `input: {mysql_cdc: {url: "mysql://h/d", partitions: 2, consume: `+consume+"}}", builtin.Registry())
		if err == nil || !strings.Contains(err.Error(), "needs consume: snapshot") {
			t.Errorf("%s: %v", consume, err)
		}
	}
}

func TestMaxRateNeedsACopy(t *testing.T) {
	_, err := route.DecodeRoute("r", `input: {mysql_cdc: {url: "mysql://h/d", max_rate: 1MB}}`, builtin.Registry())
	if err == nil || !strings.Contains(err.Error(), "limits only a copy") {
		t.Error(err)
	}
}
