package sqltarget

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/message"
)

// EnumWriter is the Database of MySQL. Outside the strict mode, that server stores an empty text for a label that an enum lacks.
type EnumWriter interface {
	// WriteInvalidEnums is Write for one statement with such values. columns has a name for each of them.
	WriteInvalidEnums(ctx context.Context, statement string, columns []string) (int64, error)
}

// findEnums returns the written columns in which an empty text is the invalid value on both sides.
func (p *Plan) findEnums() []int {
	return slices.DeleteFunc(slices.Clone(p.Written), func(i int) bool {
		return p.From.System != message.SystemMySQL || p.To[i].Type != message.TypeEnum ||
			slices.Contains(p.From.Columns[i].Labels, "") || slices.Contains(p.To[i].Labels, "")
	})
}

// addWrite is addRow for an item that stores the values of a row.
func (b *batch) addWrite(ctx context.Context, p *Plan, row db.Row) error {
	if err := b.addRow(ctx, p.From, row); err != nil {
		return err
	}

	for _, i := range p.enums {
		if string(row[i]) == `""` {
			b.invalidEnums = append(b.invalidEnums, p.To[i].Name)
		}
	}

	if len(b.invalidEnums) >= mysql.MaxInvalidEnums {
		return b.flush(ctx)
	}

	return nil
}

func (b *batch) write(ctx context.Context, statement string) (int64, error) {
	columns := b.invalidEnums
	b.invalidEnums = columns[:0]
	if writer, ok := b.writer.db.(EnumWriter); ok && len(columns) > 0 {
		return writer.WriteInvalidEnums(ctx, statement, columns)
	}

	return b.writer.db.Write(ctx, statement)
}
