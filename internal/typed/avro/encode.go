package avro

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

var (
	errMissing  = errors.New("is missing, and has no valid default in the schema (set the field, or give it a default)")
	errTooLarge = fmt.Errorf("the record is larger than %d bytes as Avro", maxMessageBytes)
)

// encoder converts JSON to binary values. After an error, the result of its methods means nothing.
type encoder struct {
	reader    fields.Reader
	maxLength int // of dst

	// These serve to choose the branches of unions.
	fidelity   fidelity
	trialBytes int // how many bytes of JSON may still be tried in vain
	decoder    decoder
	scratch    []byte

	// These keep the branches that a decoder has noted. place is only tracked while there are notes.
	notes      map[uint64][]byte
	place      valuePlace
	tableName  []byte
	lostBranch error
}

func (e *encoder) encode(dst, payload []byte, root *node, row message.Row) ([]byte, error) {
	value, err := e.reader.Begin(payload, row)
	if err != nil {
		return dst, err
	}

	e.maxLength, e.trialBytes = len(dst)+maxMessageBytes, minTrialBytes+maxTrials*len(payload)
	e.place, e.lostBranch = valuePlace{}, nil
	out, err := e.appendValue(dst, root, value)
	e.reader.Rounded().End(cmp.Or(err, e.lostBranch))

	switch {
	case e.trialBytes < 0:
		return dst, errAmbiguous
	case errors.Is(err, errTooLarge) || len(out) > e.maxLength:
		return dst, errTooLarge
	case err != nil:
		return dst, fields.InPayload(err)
	case e.lostBranch != nil:
		return dst, e.lostBranch
	}

	return out, nil
}

func (e *encoder) appendValue(dst []byte, n *node, value fields.Value) ([]byte, error) {
	switch n.kind {
	case kindUnion:
		return e.appendUnion(dst, n, value)
	case kindRecord:
		return e.appendRecord(dst, n, value)
	case kindArray, kindMap:
		return e.appendCollection(dst, n, value)
	}

	if e.fidelity > anyConversion {
		return e.appendFaithfully(dst, n, value)
	}

	return e.appendScalar(dst, n, value)
}

func (e *encoder) appendAt(dst []byte, n *node, value fields.Value, place valuePlace) ([]byte, error) {
	outer := e.place
	e.place = place
	dst, err := e.appendValue(dst, n, value)
	e.place = outer

	return dst, err
}

func (e *encoder) appendRecord(dst []byte, record *node, object fields.Value) ([]byte, error) {
	values, err := e.reader.Match(object, record.column.Native, record.indexes, len(record.fields))
	if err != nil {
		return nil, err
	}
	defer e.reader.Release(values)

	for i, value := range values {
		f := &record.fields[i]
		value.Name = f.name
		switch {
		case len(dst) > e.maxLength:
			err = errTooLarge
		case value.JSON != nil && len(e.notes) > 0:
			dst, err = e.appendAt(dst, f.node, value, e.place.inField(f.name))
		case value.JSON != nil:
			dst, err = e.appendValue(dst, f.node, value)
		case e.fidelity == sameText:
			err = errMissing
		case f.hasDefault:
			dst = append(dst, f.encodedDefault...)
		case !f.node.isNullable():
			err = errMissing
		case f.node.kind == kindUnion:
			dst = appendCount(dst, f.node.nullBranch)
		}

		if err != nil {
			return nil, e.reader.InField(f.name, err)
		}
	}

	return dst, nil
}

func (e *encoder) appendCollection(dst []byte, n *node, value fields.Value) (_ []byte, err error) {
	text := e.reader.Container(value)
	items, ok := jsontext.NewElements(text)
	if n.kind == kindMap {
		items, ok = jsontext.NewMembers(text)
	}

	if !ok {
		return nil, e.reader.Unfit(value, n.column.Native)
	}

	dst, start := openBlock(dst)
	count := 0
	for ; items.Next(); count++ {
		if len(dst) > e.maxLength {
			return nil, errTooLarge
		}

		place := e.place.inItem(count, nil)
		if n.kind == kindMap {
			key := e.reader.Unescape(items.Name)
			dst, place = appendBytes(dst, key), e.place.inItem(0, key)
		}

		switch dst, err = e.appendAt(dst, n.element, value.Part(items.Value), place); {
		case err == nil:
		case e.reader.IsQuiet:
			return nil, fields.ErrRefused
		case n.kind == kindMap:
			return nil, fields.InField(string(items.Name), err)
		default:
			return nil, fields.InElement(count, err)
		}
	}

	return closeBlock(dst, start, count), nil
}

func (e *encoder) appendScalar(dst []byte, n *node, value fields.Value) ([]byte, error) {
	switch {
	case n.kind == kindNull && (value.IsNull() || value.IsEmptyCell()):
		return dst, nil
	case n.kind == kindJSON && value.IsNull():
		return appendBytes(dst, value.JSON), nil
	case n.kind == kindNull || value.IsNull():
		return nil, e.reader.Unfit(value, n.column.Native)
	}

	switch n.column.Type {
	case message.TypeEnum:
		return e.appendSymbol(dst, n, value)
	case message.TypeInterval:
		return e.appendDuration(dst, n, value)
	case message.TypeDate, message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		out, err := e.appendTime(dst, n, value)
		if err == nil && n.legacyZone != nil {
			units, _ := binary.Varint(out[len(dst):])
			if read, err := n.fromLegacyCalendar(units); err != nil || read != units {
				return nil, errLegacyCalendar
			}
		}

		return out, err
	case message.TypeInt:
		if n.column.Unit.Type == message.TypeInterval {
			if out := appendCountedInterval(dst, n, value); out != nil {
				return out, nil
			}
		}
	case message.TypeDecimal:
		if n.column.Size == 0 || n.base == kindLong {
			return e.appendUnboundedDecimal(dst, n, value)
		}
	}

	converted, err := e.reader.Scalar(value, &n.column)
	if err != nil {
		return nil, err
	}

	if n.kind == kindFixed && len(converted.Bytes) != n.size {
		return nil, e.reader.Unfit(value, n.column.Native)
	}

	dst = appendConverted(dst, n, converted)
	if n.kind == kindBytes && n.column.Native == colconv.LittleEndianBits && value.From != nil && value.From.Type == message.TypeBits {
		slices.Reverse(dst[len(dst)-len(converted.Bytes):])
	}

	return dst, nil
}

// appendConverted appends a value that fits the column of n.
func appendConverted(dst []byte, n *node, value scalar.Value) []byte {
	switch {
	case n.base == kindInt || n.base == kindLong:
		return binary.AppendVarint(dst, value.Int)
	case n.base == kindFloat || n.base == kindDouble:
		return appendFloat(dst, n.base, value.Float)
	case n.base == kindBoolean:
		return appendBoolean(dst, value.Int != 0)
	case n.kind == kindDecimal && n.base == kindFixed:
		return scalar.AppendDecimal(dst, value, n.size)
	case n.kind == kindDecimal:
		dst, start := openBlock(dst)
		return closeBytes(scalar.AppendDecimal(dst, value, 0), start)
	case n.base == kindFixed:
		return append(dst, value.Bytes...)
	case n.column.Type == message.TypeUUID:
		return closeSpelled(spell.UUID(dst, [uuidBytes]byte(value.Bytes)), len(dst))
	}

	return appendBytes(dst, value.Bytes)
}

func (e *encoder) appendSymbol(dst []byte, enum *node, value fields.Value) ([]byte, error) {
	if value.JSON[0] == '"' {
		if index, ok := enum.indexes[string(e.reader.Unescape(value.JSON[1:len(value.JSON)-1]))]; ok {
			return appendCount(dst, index), nil
		}
	}

	return nil, e.reader.Unfit(value, enum.column.Native)
}

func (e *encoder) appendUnboundedDecimal(dst []byte, n *node, value fields.Value) ([]byte, error) {
	scale := fields.AnyScale
	if n.kind == kindDecimal {
		scale = max(n.column.Scale, 0)
	}

	unscaled, scale, err := e.reader.Decimal(value, scale)
	if err == nil && (n.column.Scale < 0 || n.base == kindLong) {
		return e.appendRareDecimal(dst, n, value, unscaled)
	}

	switch n.kind {
	case kindBigDecimal:
		dst, start := openBlock(dst)
		return closeBytes(appendCount(appendBytes(dst, unscaled), scale), start), err
	case kindVariableDecimal:
		dst = appendCount(dst, scale)
	}

	return appendBytes(dst, unscaled), err
}

// appendRareDecimal appends a decimal that is stored in a long, or has a negative scale.
func (e *encoder) appendRareDecimal(dst []byte, n *node, value fields.Value, unscaled []byte) ([]byte, error) {
	number, modulus := new(big.Int).SetBytes(unscaled), new(big.Int).Lsh(big.NewInt(1), 8*uint(len(unscaled)))
	if unscaled[0] >= 0x80 {
		number.Sub(number, modulus)
	}

	power := func(digits int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(digits)), nil) }
	switch _, rest := number.QuoRem(number, power(max(-n.column.Scale, 0)), new(big.Int)); {
	case rest.Sign() != 0, n.base == kindLong && (!number.IsInt64() || number.CmpAbs(power(n.column.Size)) >= 0):
		return nil, e.reader.Unfit(value, n.column.Native)
	case n.base == kindLong:
		return binary.AppendVarint(dst, number.Int64()), nil
	}

	return appendConverted(dst, n, scalar.Value{Bytes: number.Mod(number, modulus).FillBytes(unscaled)}), nil
}

func (e *encoder) appendDuration(dst []byte, n *node, value fields.Value) ([]byte, error) {
	span, ok := e.reader.Interval(value)
	millis, isExact := clockUnits(span, n.perSecond)

	for _, part := range [...]int64{span.Months, span.Days, millis} {
		if !ok || !isExact || part < 0 || part > math.MaxUint32 {
			return nil, e.reader.Unfit(value, n.column.Native)
		}

		dst = binary.LittleEndian.AppendUint32(dst, uint32(part))
	}

	return dst, nil
}

func clockUnits(span fields.Interval, perSecond int64) (units int64, isExact bool) {
	unit := 1e9 / perSecond
	return span.Seconds*perSecond + span.Nanos/unit, span.Nanos%unit == 0 && max(span.Seconds, -span.Seconds) < math.MaxInt64/perSecond
}

func (e *encoder) appendTime(dst []byte, n *node, value fields.Value) ([]byte, error) {
	// As in Avro's own JSON encoding, a number counts the units of the type.
	if n.base != kindString && jsonKindOf(value.JSON) == jsonNumber && !value.From.HasUnit() {
		converted, err := e.reader.Scalar(value, &baseColumns[n.base])
		return binary.AppendVarint(dst, converted.Int), err
	}

	// Debezium's times include those of MySQL, which can be negative or longer than a day.
	if n.kind == kindTime && n.isDebezium {
		span, ok := e.reader.Interval(value)
		units, isExact := clockUnits(span, n.perSecond)
		if ok && isExact && span.Months|span.Days == 0 && (n.base == kindLong || units == int64(int32(units))) {
			return binary.AppendVarint(dst, units), nil
		}
	}

	converted, err := e.reader.Scalar(value, &n.column)
	switch negative, positive := n.infinities(); {
	case !n.hasInfinity():
	case string(value.JSON) == `"-infinity"`:
		converted.Int, err = negative, nil
	case string(value.JSON) == `"infinity"`:
		converted.Int, err = positive, nil
	}

	if n.base == kindString {
		return closeSpelled(appendTime(dst, n, converted.Int), len(dst)), err
	}

	return binary.AppendVarint(dst, converted.Int), err
}
