package encode

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/message"
)

const orderQuery = "INSERT INTO t (id, first_name, country, amount, created_at, active, attributes) VALUES " +
	"(${payload:id}, ${payload:first_name}, ${payload:country}, ${payload:amount}, ${payload:created_at}, ${payload:active}, ${payload:attributes})"

var orderTypes = typed(pgtype.Int8OID, pgtype.TextOID, pgtype.TextOID, pgtype.Float8OID, pgtype.TimestamptzOID, pgtype.BoolOID, pgtype.JSONBOID)

var describedTypes = map[uint32]message.Column{
	pgtype.Int8OID: {Type: message.TypeInt, Size: 64}, pgtype.Float8OID: {Type: message.TypeFloat, Size: 64},
	pgtype.NumericOID: {Type: message.TypeDecimal, Size: 12, Scale: 2}, pgtype.TimestamptzOID: {Type: message.TypeInstant, Scale: 6},
	pgtype.TextOID: {Type: message.TypeText}, pgtype.ByteaOID: {Type: message.TypeBytes},
	pgtype.BoolOID: {Type: message.TypeBool}, pgtype.JSONBOID: {Type: message.TypeJSON},
}

func typed(oids ...uint32) []tableinfo.ColumnType {
	types := make([]tableinfo.ColumnType, len(oids))
	for i, oid := range oids {
		column := describedTypes[oid]
		types[i] = tableinfo.ColumnType{OID: oid, Column: &column}
	}

	return types
}

// order is a row like those of the comparison with other bridges. asText has the object as a string, as
// in CSV.
func order(i int, asText bool) []byte {
	attributes := fmt.Sprintf(`{"tier":"gold","score":%d.125,"tags":["new","vip"]}`, i%100)
	if asText {
		b, _ := json.Marshal(attributes)
		attributes = string(b)
	}

	return fmt.Appendf(nil, `{"id":%d,"first_name":"Charlotte","country":"DE","amount":%d.25,"created_at":"2020-01-01T00:00:00Z","active":true,"attributes":%s}`, i, i%10000, attributes)
}

func mustStatement(t testing.TB, query string) *syntax.Statement {
	t.Helper()
	stmt, err := syntax.ParseStatement(query, dialect.Postgres)
	if err != nil {
		t.Fatal(err)
	}

	return stmt
}

func BenchmarkEncode(b *testing.B) {
	for _, asText := range []bool{false, true} {
		for _, copy := range []bool{true, false} {
			b.Run(fmt.Sprintf("copy=%t,text=%t", copy, asText), func(b *testing.B) {
				batch := message.NewBatch()
				for i := range 1000 {
					batch.Append(order(i, asText), int64(i), int64(i+1))
				}

				stmt := mustStatement(b, orderQuery)
				x := newTxn(NewStatementEncoder(stmt, orderTypes, copy, ""))
				b.ReportAllocs()
				for n := 0; n < b.N; n += 1000 {
					if err := x.Add(batch, 0, 1000); err != nil {
						b.Fatal(err)
					}

					x.Truncate(0)
				}

				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "rows/s")
			})
		}
	}
}

// decodeCopy reads one line of COPY's text format; nil is NULL.
func decodeCopy(line []byte) (values [][]byte) {
	for _, f := range bytes.Split(bytes.TrimSuffix(line, []byte("\n")), []byte("\t")) {
		if string(f) == `\N` {
			values = append(values, nil)
			continue
		}

		v := []byte{}
		for i := 0; i < len(f); i++ {
			c := f[i]
			if c == '\\' {
				i++
				switch c = f[i]; c {
				case 'n':
					c = '\n'
				case 'r':
					c = '\r'
				case 't':
					c = '\t'
				}
			}

			v = append(v, c)
		}

		values = append(values, v)
	}

	return values
}

// decodeBind reads parameters of a Bind message; nil is NULL.
func decodeBind(row []byte) (values [][]byte) {
	for len(row) > 0 {
		n := int32(binary.BigEndian.Uint32(row))
		row = row[4:]
		if n < 0 {
			values = append(values, nil)
			continue
		}

		values = append(values, append([]byte{}, row[:n]...))
		row = row[n:]
	}

	return values
}

// For any JSON, both formats contain what encoding/json reads, or the payload is refused.
func FuzzEncode(f *testing.F) {
	for _, p := range []string{
		`{"a":1,"b":"x"}`, `{"b":"x","a":1}`, `{"a":null}`, ` { "\u0061" : "q\"\\\/\b\f\n\r\t\u00e9\ud83d\ude00" , "b" : [1, {"c":"]}"}] } `,
		`{"a":"\ud800","b":"\ud800\u0041"}`, `{"a":1,"a":2}`, `{"a":"\u0000"}`, `{"a":{"x":"\\"},"b":{"y":"\\\""}}`, `[1]`, `{}`, `{"a":tru}`, "{\"a\":\"\xff\"}",
		`{"x":{"a":5},"b":true}`, `{"a":-1.5e+3}`, "{\"a\":\"\\\\N\",\"b\":\"\\\\.\"}",
	} {
		f.Add([]byte(p))
	}

	stmt := mustStatement(f, "INSERT INTO t (a, b) VALUES (${payload:a}, ${payload:b})")
	types := typed(pgtype.TextOID, pgtype.TextOID)
	byName, err := NewTarget(&tableinfo.Table{Name: "t", Columns: []tableinfo.Column{
		{Name: "a", Type: types[0], NoDefault: true}, {Name: "b", Type: types[1], NoDefault: true},
	}}, &config.Endpoint{})
	if err != nil {
		f.Fatal(err)
	}

	f.Fuzz(func(t *testing.T, payload []byte) {
		batch := message.NewBatch()
		batch.Append(payload, 0, 1)
		copied, _, err := NewStatementEncoder(stmt, types, true, "").AppendRow(nil, batch, 0)
		bound, _, bindErr := NewStatementEncoder(stmt, types, false, "").AppendRow(nil, batch, 0)
		text := newObjectEncoder(byName, uncounted)
		text.textRowsLeft = 1
		columns, kind, textErr := text.AppendRow(nil, batch, 0)
		inBinary, binaryKind, binaryErr := newObjectEncoder(byName, uncounted).AppendRow(nil, batch, 0)
		if (err == nil) != (bindErr == nil) || (err == nil) != (textErr == nil) || (err == nil) != (binaryErr == nil) {
			t.Fatalf("COPY: %v, binds: %v, columns: %v, in binary: %v", err, bindErr, textErr, binaryErr)
		}

		byStatement := NewStatementEncoder(stmt, types, true, "")
		byStatement.UseBinary()
		copiedBinary, copiedKind, copiedErr := byStatement.AppendRow(nil, batch, 0)
		if (err == nil) != (copiedErr == nil) || copiedKind != 0 || err == nil && !bytes.Equal(copiedBinary, inBinary) {
			t.Fatalf("COPY in binary: %q, %v, kind %x, want %q", copiedBinary, copiedErr, copiedKind, inBinary)
		}

		if err == nil && (kind != TextRow || binaryKind != 0) {
			t.Fatalf("kinds %x and %x", kind, binaryKind)
		}

		var want map[string]json.RawMessage
		if jsonErr := json.Unmarshal(payload, &want); jsonErr != nil || want == nil {
			if err == nil {
				t.Fatalf("encoded what encoding/json refuses: %v", jsonErr)
			}

			return
		}

		if err != nil {
			var text map[string]any
			_ = json.Unmarshal(payload, &text)
			a, b := fmt.Sprint(text["a"]), fmt.Sprint(text["b"])

			// TestNULAndInvalidTextAreRefusedByRow pins these two refusals.
			if utf8.Valid(payload) && !strings.Contains(a+b, "\x00") {
				t.Fatalf("refused: %v", err)
			}

			return
		}

		for form, values := range map[string][][]byte{
			"COPY": decodeCopy(copied), "bind": decodeBind(bound), "columns": decodeCopy(columns), "binary": decodeBind(inBinary[2:]),
		} {
			if len(values) != 2 {
				t.Fatalf("%s: %d values in %q", form, len(values), copied)
			}

			for i, name := range []string{"a", "b"} {
				raw, there := want[name]
				switch {
				case !there || string(raw) == "null":
					if values[i] != nil {
						t.Errorf("%s: %s is %q, want NULL", form, name, values[i])
					}
				case raw[0] == '"':
					var text string
					_ = json.Unmarshal(raw, &text)
					if string(values[i]) != text {
						t.Errorf("%s: %s is %q, want %q", form, name, values[i], text)
					}
				case !bytes.Equal(values[i], raw):
					t.Errorf("%s: %s is %q, want %q", form, name, values[i], raw)
				}
			}
		}
	})
}

func TestValuesByTokenAndType(t *testing.T) {
	t.Parallel()
	stmt := mustStatement(t, "INSERT INTO t VALUES (${payload:a.b.1}, ${metadata:k}, ${metadata:none}, ${message:id}, ${payload:raw}, ${payload:gone.x})")
	types := typed(pgtype.TextOID, pgtype.TextOID, pgtype.TextOID, pgtype.TextOID, pgtype.ByteaOID, pgtype.TextOID)
	batch := message.NewBatch()
	batch.Append([]byte(`{"a":{"b":["x","y\tz"]},"raw":"\u0000\\"}`), 7, 8)
	batch.AddMeta("k", []byte("m\\"))
	batch.AddMeta("mqb.id", []byte("id-1"))
	got, _, err := NewStatementEncoder(stmt, types, true, "").AppendRow(nil, batch, 0)
	if want := "y\\tz\tm\\\\\t\\N\tid-1\t\\\\x005c\t\\N\n"; err != nil || string(got) != want {
		t.Errorf("COPY %q, want %q, %v", got, want, err)
	}

	got, _, err = NewStatementEncoder(stmt, types, false, "").AppendRow(nil, batch, 0)
	if v := decodeBind(got); err != nil || len(v) != 6 || string(v[0]) != "y\tz" || v[2] != nil || string(v[4]) != "\x00\\" {
		t.Errorf("binds %q, %v", v, err)
	}

	batch = message.NewBatch()
	batch.Append([]byte(`{}`), 7, 8)
	first, _, _ := NewStatementEncoder(stmt, types, true, "cluster/topic/1").AppendRow(nil, batch, 0)
	second, _, _ := NewStatementEncoder(stmt, types, true, "cluster/topic/2").AppendRow(nil, batch, 0)
	if bytes.Equal(first, second) {
		t.Error("two partitions make the same id")
	}
}

// A NUL in a text column fails a whole COPY at the server, without naming the row.
func TestNULAndInvalidTextAreRefusedByRow(t *testing.T) {
	t.Parallel()
	for _, payload := range []string{`{"a":"x\u0000y"}`, "{\"a\":\"\xff\"}", "{\"a\":\"\x00\"}", ``, `7`, `{"a":1`, `{"a":1}}`} {
		stmt := mustStatement(t, "INSERT INTO t (a) VALUES (${payload:a})")
		batch := message.NewBatch()
		batch.Append([]byte(payload), 0, 1)
		if _, _, err := NewStatementEncoder(stmt, typed(pgtype.TextOID), true, "").AppendRow(nil, batch, 0); err == nil {
			t.Errorf("%q was encoded", payload)
		}

		batch.SetPayload(0, []byte("\xff\x00"))
		if _, _, err := NewStatementEncoder(syntax.WholePayload(dialect.TableName{Table: "t"}, dialect.Postgres), typed(pgtype.JSONBOID), true, "").AppendRow(nil, batch, 0); err == nil {
			t.Error("binary payload went into a text column")
		}

		if got, _, err := NewStatementEncoder(syntax.WholePayload(dialect.TableName{Table: "t"}, dialect.Postgres), typed(pgtype.ByteaOID), true, "").AppendRow(nil, batch, 0); err != nil || string(got) != "\\\\xff00\n" {
			t.Errorf("bytea: %q, %v", got, err)
		}
	}
}

// encoderOnly is a session that writes nothing.
type encoderOnly struct {
	tx.Session
	encoder tx.Encoder
}

func (s encoderOnly) NewEncoder() (tx.Encoder, bool) { return s.encoder, false }

func newTxn(encoder tx.Encoder) *tx.Txn {
	return tx.NewWriter(encoderOnly{encoder: encoder}, connectors.Claim{}, nil).Begin().(*tx.Txn)
}

func TestATokenWithoutANameIsTheWholePayload(t *testing.T) {
	batch := message.NewBatch()
	batch.Append([]byte(`{"a":1}`), 0, 1)
	stmt := mustStatement(t, "INSERT INTO t (a, b) VALUES (${payload:a}, ${payload:})")
	row, _, err := NewStatementEncoder(stmt, typed(pgtype.Int8OID, pgtype.TextOID), true, "").AppendRow(nil, batch, 0)
	if string(row) != "1\t{\"a\":1}\n" || err != nil {
		t.Errorf("got %q, %v", row, err)
	}
}
