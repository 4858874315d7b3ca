package binlog

// input reads bytes. After a read beyond the end, failed is set and all reads return nothing.
type input struct {
	rest   []byte
	failed bool
}

func (in *input) fail() { in.rest, in.failed = nil, true }

func (in *input) take(n int) []byte {
	if n < 0 || n > len(in.rest) {
		in.fail()
		return nil
	}

	taken := in.rest[:n:n]
	in.rest = in.rest[n:]
	return taken
}

// little reads a number of n bytes, the lowest one first.
func (in *input) little(n int) (number uint64) {
	for i, b := range in.take(n) {
		number |= uint64(b) << (8 * i)
	}

	return number
}

// big reads a number of n bytes, the highest one first.
func (in *input) big(n int) (number uint64) {
	for _, b := range in.take(n) {
		number = number<<8 | uint64(b)
	}

	return number
}

// signed reads a number of n bytes with a sign, the lowest one first.
func (in *input) signed(n int) int64 {
	unused := 64 - 8*n
	return int64(in.little(n)) << unused >> unused
}

// packedLength reads a length whose first byte may announce more bytes.
func (in *input) packedLength() int {
	switch first := in.little(1); first {
	case 0xFC:
		return int(in.little(2))
	case 0xFD:
		return int(in.little(3))
	case 0xFE:
		return int(in.little(8))
	default:
		return int(first)
	}
}

func isSet(bitmap []byte, i int) bool { return bitmap[i/8]&(1<<(i%8)) != 0 }
