package encode

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/message"
)

func TestAUUIDWithMoreHyphensIsLeftToTheServer(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"00000000-0000-0000-0000---0000000000", "------------------------------------", "a0eebc99-9c0b-4ef8-bb6d--bb9bd380a11"} {
		if out, ok := pgbinary.UUID.Append(nil, []byte(text)); ok {
			t.Errorf("%s became %x", text, out)
		}
	}
}

func TestUnusualSpellingsAreLeftToTheServer(t *testing.T) {
	t.Parallel()
	for codec, texts := range map[pgbinary.Codec][]string{
		pgbinary.Int2:        {"", "32768", "1.5", "1e3", "1 ", "0x1", "1_0"},
		pgbinary.Int8:        {"9223372036854775808"},
		pgbinary.Float4:      {"1e39", "NaN", "Infinity", "0x10"},
		pgbinary.Float8:      {"1e309", "1e-400", "1 "},
		pgbinary.Bool:        {"t", "TRUE", "yes", "1"},
		pgbinary.Date:        {"2000-1-1", "20000101", "2000-02-30", "0000-01-01", "epoch"},
		pgbinary.Timestamp:   {"2000-01-01T24:00:00", "2000-01-01T00:00:60", "2000-01-01T00:00:00.1234567"},
		pgbinary.Timestamptz: {"2000-01-01T00:00:00", "2000-01-01T00:00:00 UTC", "2020-01-01", "now", "infinity"},
		pgbinary.UUID:        {"a0eebc999c0b4ef8bb6d6bb9bd380a11", "{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}"},
	} {
		for _, text := range texts {
			if out, ok := codec.Append(nil, []byte(text)); ok {
				t.Errorf("%q became %x", text, out)
			}
		}
	}
}

// Rows that only the server can parse keep their place among the others.
func TestRowsOfBothFormsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	target, err := NewTarget(&tableinfo.Table{Name: "t", Columns: []tableinfo.Column{{Name: "a", Type: tableinfo.ColumnType{OID: pgtype.Int4OID}, NoDefault: true}}}, &config.Endpoint{})
	if err != nil {
		t.Fatal(err)
	}

	txn := newTxn(newObjectEncoder(target, nil))
	batch := message.NewBatch()
	for i := range rowsAsText + 3 {
		v := strconv.Itoa(i)
		if i == 1 {
			v = `" 1 "`
		}

		batch.Append([]byte(`{"a":`+v+`}`), int64(i), int64(i+1))
	}

	if err := txn.Add(batch, 0, batch.Len()); err != nil {
		t.Fatal(err)
	}

	for i := range txn.Rows() {
		kind := txn.Kind(i)
		if want := i >= 1 && i <= rowsAsText; (kind == TextRow) != want {
			t.Fatalf("row %d is of kind %x", i, kind)
		}
	}

	if got := string(txn.Encoded(1, 3)); got != " 1 \n2\n" {
		t.Errorf("%q", got)
	}
}

func BenchmarkObjects(b *testing.B) {
	for _, asText := range []bool{false, true} {
		for _, numeric := range []bool{false, true} {
			b.Run(fmt.Sprintf("binary=%t,text=%t", !numeric, asText), func(b *testing.B) {
				t := &tableinfo.Table{Name: "t"}
				for i, name := range []string{"id", "first_name", "country", "amount", "created_at", "active", "attributes"} {
					t.Columns = append(t.Columns, tableinfo.Column{Name: name, Type: orderTypes[i], NoDefault: true})
				}

				if numeric {
					t.Columns[3].Type = typed(pgtype.NumericOID)[0]
				}

				target, err := NewTarget(t, &config.Endpoint{})
				if err != nil {
					b.Fatal(err)
				}

				batch := message.NewBatch()
				for i := range 1000 {
					batch.Append(order(i, asText), int64(i), int64(i+1))
				}

				txn := newTxn(newObjectEncoder(target, nil))
				b.ReportAllocs()
				for n := 0; n < b.N; n += 1000 {
					if err := txn.Add(batch, 0, 1000); err != nil {
						b.Fatal(err)
					}

					txn.Truncate(0)
				}

				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "rows/s")
			})
		}
	}
}

// uncounted is the counter of a dropped field that no test checks.
func uncounted(string) *atomic.Int64 { return new(atomic.Int64) }
