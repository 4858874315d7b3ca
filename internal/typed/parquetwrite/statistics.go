package parquetwrite

import (
	"bytes"
	"cmp"
	"math"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/message"
)

// maxBoundBytes is where the bounds of texts and bytes are cut.
const maxBoundBytes = 64

// statistics describes a chunk. values has each of its values at least once.
func (c *chunk) statistics(values []int64) format.Statistics {
	statistics := format.Statistics{NullCount: int64(len(c.definitions) - len(c.values))}
	if len(values) == 0 || c.column.Type == message.TypeJSON { // a bound must be valid JSON, so it can't be cut
		return statistics
	}

	var least, greatest []byte
	if c.hasBytes() {
		least, greatest = c.bytesBounds(values)
	} else if low, high, ok := c.numberBounds(values); ok {
		least, greatest = c.appendPlain(nil, []int64{low}), c.appendPlain(nil, []int64{high})
	}

	isText := c.column.Type == message.TypeText
	if statistics.MaxValue = upperBound(greatest, isText); statistics.MaxValue != nil {
		statistics.MinValue = lowerBound(least, isText)
		statistics.IsMinValueExact = thrift.New(len(least) <= maxBoundBytes)
		statistics.IsMaxValueExact = thrift.New(len(greatest) <= maxBoundBytes)
	}

	return statistics
}

func (c *chunk) numberBounds(values []int64) (least, greatest int64, ok bool) {
	if c.column.Type == message.TypeFloat {
		return floatBounds(values)
	}

	var flip int64 // makes unsigned numbers sort like signed ones
	if c.column.Unsigned {
		flip = math.MinInt64
	}

	least, greatest = math.MaxInt64, math.MinInt64
	for _, value := range values {
		least, greatest = min(least, value^flip), max(greatest, value^flip)
	}

	return least ^ flip, greatest ^ flip, true
}

// floatBounds returns false if there is a NaN. Readers that sort it last would otherwise skip its row.
func floatBounds(values []int64) (least, greatest int64, ok bool) {
	low, high := math.Inf(1), math.Inf(-1)
	for _, value := range values {
		number := math.Float64frombits(uint64(value))
		low, high = min(low, number), max(high, number)
	}

	// The format wants bounds that include both zeros.
	if low == 0 {
		low = math.Copysign(0, -1)
	}

	if high == 0 {
		high = 0
	}

	return int64(math.Float64bits(low)), int64(math.Float64bits(high)), !math.IsNaN(low)
}

func (c *chunk) bytesBounds(values []int64) (least, greatest []byte) {
	compare := bytes.Compare
	if c.column.Type == message.TypeDecimal {
		compare = compareSigned
	}

	least = c.rows.bytes(values[0])
	greatest = least
	for _, value := range values[1:] {
		if data := c.rows.bytes(value); compare(data, least) < 0 {
			least = data
		} else if compare(data, greatest) > 0 {
			greatest = data
		}
	}

	return least, greatest
}

func compareSigned(a, b []byte) int {
	return cmp.Or(cmp.Compare(int8(a[0]), int8(b[0])), bytes.Compare(a, b))
}

// lowerBound cuts a long value. A text stays valid UTF-8.
func lowerBound(value []byte, isText bool) []byte {
	end := min(len(value), maxBoundBytes)
	for isText && end > 0 && end < len(value) && !utf8.RuneStart(value[end]) {
		end--
	}

	return value[:end]
}

// upperBound cuts a long value and raises its end. It returns nil if no short value is greater.
func upperBound(value []byte, isText bool) []byte {
	if len(value) <= maxBoundBytes {
		return value
	}

	for prefix := bytes.Clone(lowerBound(value, isText)); len(prefix) > 0; {
		last, size := rune(prefix[len(prefix)-1]), 1
		if isText {
			last, size = utf8.DecodeLastRune(prefix)
		}

		prefix = prefix[:len(prefix)-size]
		switch {
		case isText && utf8.ValidRune(last+1):
			return utf8.AppendRune(prefix, last+1)
		case !isText && last < math.MaxUint8:
			return append(prefix, byte(last+1))
		}
	}

	return nil
}
