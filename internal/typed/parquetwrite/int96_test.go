package parquetwrite

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

func TestInt96WithAZoneContinuesAColumnWithoutOne(t *testing.T) {
	t.Parallel()
	encoder := newTestEncoder(t, tabular.Settings{}, nil)
	encoder.writeAll(batchOf(declared(message.TypeTimestamp, 0, 9), `{"a":"2024-07-01T12:00:00"}`))

	zoned := tableOf(message.Column{Type: message.TypeInstant, Scale: 6, Native: "INT96"})
	got, _ := readBack(t, encoder.writeAll(batchOf(zoned, `{"a":"2262-01-01T12:00:00Z","b":1}`)).file)
	if strings.Join(got, "") != `{"a":"2262-01-01T12:00:00","b":1}` {
		t.Errorf("got %s in %s", got, encoder.spy.types)
	}
}
