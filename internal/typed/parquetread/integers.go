package parquetread

import (
	"encoding/binary"
	"math"
)

const lengthBytes = 4

// cursor is the rest of a page.
type cursor []byte

func failShortPage() { failDamaged("a page ends before its values do") }

func (c *cursor) take(size int) []byte {
	data := *c
	if uint(size) > uint(len(data)) {
		failShortPage()
	}

	*c = data[size:]

	return data[:size]
}

// takeSized takes a length, and returns that many bytes.
func (c *cursor) takeSized() []byte {
	return c.take(int(binary.LittleEndian.Uint32(c.take(lengthBytes))))
}

// takePacked takes the bytes of count numbers. Some writers don't pad the last ones, so there may be fewer.
func (c *cursor) takePacked(count, width int) []byte {
	return c.take(int(min(int64(count)*int64(width)/8, int64(len(*c)))))
}

func (c *cursor) takeVarint() uint64 {
	number, size := binary.Uvarint(*c)
	if size <= 0 {
		failShortPage()
	}

	*c = (*c)[size:]

	return number
}

func checkCount(count uint64) int {
	if count > math.MaxInt32 {
		failDamaged("a page claims a run of %d values", count)
	}

	return int(count)
}

func checkWidth(width, limit int) int {
	if width > limit {
		failDamaged("a page claims numbers of %d bits", width)
	}

	return width
}

// unpack returns the number that begins at a bit, counted from the lowest.
func unpack(data []byte, bit uint64, width int) uint64 {
	if bit+uint64(width) > 8*uint64(len(data)) {
		failShortPage()
	}

	data, shift := data[bit/8:], bit%8
	number := unsigned(data) >> shift
	if shift+uint64(width) > 64 {
		number |= uint64(data[8]) << (64 - shift)
	}

	return number & (1<<uint(width) - 1)
}

// runDecoder reads the encoding RLE, in which runs of one number alternate with packed numbers. It never
// expands a run.
type runDecoder struct {
	repeats int
	value   uint32

	isHighBitFirst bool // the old encoding BIT_PACKED, which is one packed run
	width          int
	leftPacked     int
	bit            uint64
	packed         []byte
	rest           cursor
}

func (d *runDecoder) reset(data []byte, width int) {
	*d = runDecoder{rest: data, width: checkWidth(width, 32)}
}

func (d *runDecoder) next() uint32 {
	if d.repeats == 0 {
		d.advance()
	}

	d.repeats--

	return d.value
}

// advance reads the next run, or one packed number as a run of its own.
func (d *runDecoder) advance() {
	for d.leftPacked == 0 {
		header := d.rest.takeVarint()
		count := checkCount(header >> 1)
		if header&1 == 1 {
			d.leftPacked = checkCount(8 * uint64(count))
			d.packed, d.bit = d.rest.takePacked(d.leftPacked, d.width), 0
		} else if d.repeats, d.value = count, uint32(unsigned(d.rest.take((d.width+7)/8))); count > 0 {
			return
		}
	}

	start := d.bit
	d.repeats, d.leftPacked, d.bit = 1, d.leftPacked-1, start+uint64(d.width)
	if !d.isHighBitFirst {
		d.value = uint32(unpack(d.packed, start, d.width))
		return
	}

	d.value = 0
	for bit := start; bit < d.bit; bit++ {
		d.value = d.value<<1 | uint32(unpack(d.packed, bit^7, 1))
	}
}

// deltaDecoder reads the encoding DELTA_BINARY_PACKED: a first number, then blocks of differences, whose
// miniblocks each have their own width. Sums overflow on purpose.
type deltaDecoder struct {
	rest                      cursor
	miniblocks, miniblockSize int
	left                      int
	value                     int64
	isFirst                   bool

	minDelta int64
	widths   cursor // of the block's remaining miniblocks

	packed     []byte
	bit        uint64
	width      int
	leftPacked int
}

func (d *deltaDecoder) reset(data cursor) {
	blockSize, miniblocks, count := checkCount(data.takeVarint()), checkCount(data.takeVarint()), checkCount(data.takeVarint())
	if miniblocks == 0 || blockSize == 0 || blockSize%miniblocks != 0 || blockSize/miniblocks%8 != 0 {
		failDamaged("a page claims blocks of %d values in %d parts", blockSize, miniblocks)
	}

	first := unzigzag(data.takeVarint())
	*d = deltaDecoder{rest: data, miniblocks: miniblocks, miniblockSize: blockSize / miniblocks, left: count, value: first, isFirst: true}
}

func (d *deltaDecoder) next() int64 {
	if d.left--; d.left < 0 {
		failShortPage()
	}

	if d.isFirst {
		d.isFirst = false
		return d.value
	}

	if d.leftPacked == 0 {
		d.openMiniblock()
	}

	d.value += d.minDelta + int64(unpack(d.packed, d.bit, d.width))
	d.bit += uint64(d.width)
	d.leftPacked--

	return d.value
}

func (d *deltaDecoder) openMiniblock() {
	if len(d.widths) == 0 {
		d.minDelta = unzigzag(d.rest.takeVarint())
		d.widths = d.rest.take(d.miniblocks)
	}

	d.width = checkWidth(int(d.widths.take(1)[0]), 64)
	d.packed, d.bit, d.leftPacked = d.rest.takePacked(d.miniblockSize, d.width), 0, d.miniblockSize
}

// following returns the bytes after the last number. Call it before next.
func (d *deltaDecoder) following() cursor {
	scout := *d
	for left := d.left - 1; left > 0; left -= d.miniblockSize {
		scout.openMiniblock()
	}

	return scout.rest
}
