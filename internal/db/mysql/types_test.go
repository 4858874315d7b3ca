package mysql_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/message"
)

func TestTypesOfOtherSystemsHoldEachValue(t *testing.T) {
	for _, test := range []struct {
		column message.Column
		want   string
	}{
		{message.Column{Type: message.TypeDecimal, Size: 5, Scale: -2}, "decimal(7,0)"},
		{message.Column{Type: message.TypeDecimal, Size: 2, Scale: 5}, "decimal(5,5)"},
		{message.Column{Type: message.TypeDecimal, Size: 66}, "longtext"},
		{message.Column{Type: message.TypeDecimal, Size: 40, Scale: 31}, "longtext"},
		{message.Column{Type: message.TypeInt, Size: 32, Unsigned: true}, "int unsigned"},
		{message.Column{Type: message.TypeText, Size: 3, Padded: true}, "varchar(3)"},
		{message.Column{Type: message.TypeText, Size: 20000}, "longtext"},
		{message.Column{Type: message.TypeBits, Size: 65, Padded: true}, "longtext"},
	} {
		if got := mysql.TypeOf(message.SystemPostgres, test.column); got != test.want {
			t.Errorf("%+v: %s, want %s", test.column, got, test.want)
		}
	}
}

func FuzzDescribeColumn(f *testing.F) {
	f.Add("it's", `a\b) unsigned,`)
	f.Add("", "\x00\n")
	escapes := strings.NewReplacer(`'`, `''`, `\`, `\\`, "\x00", `\0`, "\n", `\n`, "\r", `\r`)
	f.Fuzz(func(t *testing.T, first, second string) {
		mysql.TypeOf(message.SystemMySQL, mysql.DescribeColumn("c", first))

		column := mysql.DescribeColumn("c", "enum('"+escapes.Replace(first)+"','"+escapes.Replace(second)+"')")
		if column.Type != message.TypeEnum || column.Unsigned || !slices.Equal(column.Labels, []string{first, second}) {
			t.Errorf("%+v", column)
		}
	})
}
