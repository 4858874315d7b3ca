package avro

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"log/slog"

	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

type backend struct {
	fileSet
	log      *slog.Logger
	isLogged map[renaming]bool
	columns  []message.Column
	values   *tabular.Record

	// These turn the keys of maps into strings.
	keyTypes map[*message.Column]*node
	decoder  decoder
	key      []byte
}

// NewBackend returns a writer of container files for package tabular, with the compressions of
// NewSchemaEncoder. It escapes field names that Avro forbids, and warns of each. OpenFile restores them.
func NewBackend(compression string, log *slog.Logger) (tabular.Backend, error) {
	set, err := newFileSet(compression)
	if err != nil {
		return nil, err
	}

	return &backend{fileSet: set, log: cmp.Or(log, slog.Default())}, nil
}

func (b *backend) Begin(columns []message.Column) (err error) {
	d := deriver{hasNullColumns: true}
	if b.header.Schema, err = d.derive(columns, defaultRecordName); err != nil {
		return err
	}

	isLogged := map[renaming]bool{}
	for _, renamed := range d.renamed {
		if isLogged[renamed] = true; !b.isLogged[renamed] {
			b.log.Warn("other programs will see a field under another name: "+nameRule, "field", renamed.from, "avro_name", renamed.to)
		}
	}

	b.columns, b.isLogged, b.keyTypes = columns, isLogged, map[*message.Column]*node{}
	for _, key := range d.mapKeys {
		schema, err := parseType(scalarType(key))
		if err != nil {
			return err
		}

		b.keyTypes[key] = schema.root
	}

	return nil
}

func (b *backend) Append(file int, record *tabular.Record) error {
	b.values = record
	b.record = b.appendFields(b.record[:0], b.header.Schema.root, b.columns, record.Root())

	return b.addRecord(file)
}

func (b *backend) appendFields(dst []byte, record *node, columns []message.Column, parent *tabular.Value) []byte {
	for i := range columns {
		dst = b.appendOptional(dst, record.fields[i].node, &columns[i], b.values.Field(parent, i))
	}

	return dst
}

// appendOptional appends a value of a type that deriver.optionalType has made.
func (b *backend) appendOptional(dst []byte, n *node, column *message.Column, value *tabular.Value) []byte {
	switch {
	case n.kind == kindNull:
		return dst
	case !value.IsSet:
		return appendCount(dst, 0)
	}

	switch dst, n = appendCount(dst, 1), n.branches[1]; {
	case n.isScalar():
		return b.appendScalar(dst, n, column, value)
	case n.kind == kindRecord:
		return b.appendFields(dst, n, column.Nested.Fields, value)
	}

	dst, start := openBlock(dst)
	for item := b.values.First(value); item != nil; item = b.values.Next(item) {
		element := item
		if n.kind == kindMap {
			dst, element = b.appendKey(dst, column.Nested.Key, b.values.Field(item, 0)), b.values.Field(item, 1)
		}

		dst = b.appendOptional(dst, n.element, column.Nested.Element, element)
	}

	return closeBlock(dst, start, int(value.Int))
}

func (b *backend) appendScalar(dst []byte, n *node, column *message.Column, value *tabular.Value) []byte {
	converted := scalar.Value{Int: value.Int, Float: value.Float(), Bytes: b.values.Bytes(value)}
	if n.kind == kindDecimal && column.Type == message.TypeInt {
		var unsigned [9]byte
		converted.Bytes = binary.BigEndian.AppendUint64(unsigned[:1], uint64(value.Int))
	}

	return appendConverted(dst, n, converted)
}

func (b *backend) appendKey(dst []byte, column *message.Column, key *tabular.Value) []byte {
	n := b.keyTypes[column]
	if n == nil {
		return appendBytes(dst, b.values.Bytes(key))
	}

	encoded := b.appendScalar(dst, n, column, key)
	b.key, _, _ = b.decoder.decode(b.key[:0], encoded[len(dst):], n, maxMessageBytes) // it was just encoded

	return appendBytes(dst, bytes.Trim(b.key, `"`))
}
