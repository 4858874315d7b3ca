package letter

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// store returns the letter of message 0 from a dlq that keeps only plain text.
func store(batch *message.Batch) *Letter {
	l := &Letter{ID: "id", Payload: batch.Payload(0), Metadata: map[string]string{}}
	for n := range batch.MetaLen(0) {
		if name, value := batch.MetaAt(0, n); !strings.HasPrefix(string(name), route.SourcePrefix) {
			l.Metadata[string(name)] = strings.ToValidUTF8(string(value), "?")
		}
	}

	l.Metadata[MetaEntry], l.Metadata[MetaError] = EntryOutput, "refused"
	l.Metadata[MetaDetails] = string(new(Describer).Describe(batch, 0))

	return l
}

func describe(batch *message.Batch) string {
	var facts []string
	for n := range batch.MetaLen(0) {
		name, value := batch.MetaAt(0, n)
		facts = append(facts, fmt.Sprintf("%s=%q", name, value))
	}

	slices.Sort(facts)
	row := batch.Row(0)
	without, _ := row.ComputedWithout()
	for i := range row.Table.Columns {
		before, hasBefore := row.Before(i)
		facts = append(facts, fmt.Sprint(i, row.IsUnchanged(i), row.IsJSONNull(i), string(before), hasBefore))
	}

	return fmt.Sprintf("%q %q %v %v %q %q %v", batch.Payload(0), batch.Key(0), row.Op, row.KeyChanged(), row.Original(), without, facts)
}

func TestALetterRestoresKeyMetadataAndRow(t *testing.T) {
	table := &message.Table{
		System: message.SystemPostgres, Schema: "s", Name: "t", Key: []int{0}, FullBefore: true, IsPartition: true,
		Rest: &message.Column{Spelling: message.SpellingExtendedJSON},
		Columns: []message.Column{
			{Name: "id", Type: message.TypeDecimal, Size: 12, Scale: 2, Unsigned: true, Native: "numeric(12,2)", Notation: &message.Notation{DecimalComma: true}},
			{Name: "large", Type: message.TypeBytes, Spelling: message.SpellingBase64, Padded: true},
			{Name: "document", Type: message.TypeJSON, Nullable: true, Nested: &message.Nested{
				Kind: message.NestedMap, Key: &message.Column{Type: message.TypeText},
				Element: &message.Column{Type: message.TypeJSON, Nested: &message.Nested{Fields: []message.Column{{Name: "day", Type: message.TypeDate}}}},
			}},
			{Name: "tags", Type: message.TypeArray, Element: &message.Column{Type: message.TypeEnum, Labels: []string{"a"}}},
		},
	}
	withoutKey := table.Project([]message.Field{{Name: "d", From: 2}, {Name: "tags", From: 3}})

	for _, final := range []*message.Table{table, withoutKey} {
		batch := message.NewBatch()
		batch.Append([]byte(`{"id":2}`), 7, 8)
		batch.SetKey([]byte("\xff\x00key"))
		for _, p := range [][2]string{{"plain", "é"}, {"twice", "1"}, {"twice", "2"}, {"binary", "\xfe"}, {route.PartKey, "3"}} {
			batch.AddText(p[0], p[1])
		}

		batch.Describe(table, message.OpUpdate)
		batch.NoteBefore(0, []byte("1"))
		batch.NoteUnchanged(1)
		batch.NoteJSONNull(2)
		batch.NoteBefore(3, []byte(`["a"]`))
		batch.NoteOriginal([]byte{1, 2})
		batch.NoteComputedWithout(0, 1)
		batch.SetTable(0, final)

		restored, restorer := message.NewBatch(), Restorer{}
		for range 2 {
			if err := restorer.Restore(restored, store(batch), 7); err != nil {
				t.Fatal(err)
			}
		}

		if got, want := describe(restored), describe(batch); got != want {
			t.Errorf("restored %s\n    want %s", got, want)
		}

		got := restored.Row(0).Table
		if got != restored.Row(1).Table || final == table && !reflect.DeepEqual(got, table) {
			t.Errorf("the tables are %+v and %p, want %+v for both", got, restored.Row(1).Table, final)
		}
	}
}

func TestTheStoredNumbersOfTypesAndSpellingsStay(t *testing.T) {
	if message.TypeOther != 17 || message.SpellingInvalidText != 7 {
		t.Error("letters store these numbers: add new types and spellings at the end")
	}
}

func TestReasonsThatDifferInValuesHaveOnePattern(t *testing.T) {
	groups := [][]string{
		{
			`ERROR: invalid input syntax for type numeric: "lots" (SQLSTATE 22P02): COPY orders, line 1, column amount: "lots"`,
			EarlierRefusal + `ERROR: invalid input syntax for type numeric: "a \" b" (SQLSTATE 22P02): COPY orders, line 912, column amount: "a \" b"`,
		},
		{
			`ERROR: duplicate key value violates unique constraint "orders_pkey" (SQLSTATE 23505): Key (id)=(1) already exists.`,
			`ERROR: duplicate key value violates unique constraint "orders_pkey" (SQLSTATE 23505): Key (id)=(ann (x)) already exists.`,
		},
		{`null value in column "a" (SQLSTATE 23502): Failing row contains (1, null).`, `null value in column "a" (SQLSTATE 23502): Failing row contains (bob, null).`},
		{`null value in column "b" (SQLSTATE 23502): Failing row contains (1, null).`},
		{`Error 1062 (23000): Duplicate entry 'x' for key 'PRIMARY'`, `Error 1062 (23000): Duplicate entry 'it' for key 'PRIMARY'`},
		{`Error 1063 (23000): Duplicate entry 'x' for key 'PRIMARY'`},
		{`field a1: -1.5e3 doesn't fit at byte 7, and isn't 2024-01-31`, `field a1: 12 doesn't fit at byte 1234, and isn't 1999-12-01`},
		{`field a2: 12 doesn't fit at byte 1234, and isn't 1999-12-01`},
		{`no customer fb5e2a1c-aaaa-4bbb-8ccc-abcdefabcdef`, `no customer 0b5e2a1c-1111-4bbb-8ccc-0123456789ab`},
	}

	seen := map[string]bool{}
	for _, reasons := range groups {
		pattern := Pattern(reasons[0])
		if seen[pattern] {
			t.Errorf("two causes have the pattern %s", pattern)
		}

		seen[pattern] = true
		for _, reason := range reasons[1:] {
			if other := Pattern(reason); other != pattern {
				t.Errorf("one cause has two patterns:\n%s\n%s", pattern, other)
			}
		}
	}
}

func FuzzRestore(f *testing.F) {
	f.Add(`{"key":{"base64":"/w=="},"row":{"operation":"update","table":{"columns":[{"name":"a"}],"key":[0]},"notes":[{"column":0,"before":"1"}]}}`)
	f.Add(`{"row":{"operation":"update","table":{"key":[3]}}}`)
	f.Add(`{"row":{"operation":"update","table":{},"notes":[{"column":-1,"unchanged":true}]}}`)
	f.Add(`{"row":{"operation":"merge"}}`)
	f.Fuzz(func(t *testing.T, stored string) {
		batch := message.NewBatch()
		err := new(Restorer).Restore(batch, &Letter{Metadata: map[string]string{MetaDetails: stored}}, 0)
		if (err == nil) != (batch.Len() == 1) {
			t.Fatalf("%d messages after the error %v", batch.Len(), err)
		}

		if err == nil {
			new(Describer).Describe(batch, 0)
		}

		if pattern := Pattern(stored); len(pattern) > maxReasonBytes {
			t.Fatalf("the pattern has %d bytes", len(pattern))
		}
	})
}

func TestALetterRemembersThatItLacksALongOldValue(t *testing.T) {
	batch, restored := message.NewBatch(), message.NewBatch()
	batch.Append([]byte(`{"n":2}`), 0, 1)
	batch.Describe(&message.Table{FullBefore: true, Columns: []message.Column{{Name: "n"}}}, message.OpUpdate)
	batch.NoteBefore(0, []byte(strings.Repeat("1", message.MaxBefore+1)))

	if err := new(Restorer).Restore(restored, store(batch), 0); err != nil {
		t.Fatal(err)
	}

	if _, isKept := restored.Row(0).Before(0); isKept || !restored.Row(0).LacksBefore() {
		t.Errorf("the value is kept: %v, and known to be missing: %v", isKept, restored.Row(0).LacksBefore())
	}
}
