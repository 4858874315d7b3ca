package message

import (
	"fmt"
	"strconv"

	"github.com/zeebo/xxh3"
)

// IDFormat is the version of the rules that derive message ids. Outputs use the ids to recognize
// repeats, so a route keeps the version that it was created with. A release that changes an id
// must raise it, and keep the old rules for older routes.
const IDFormat = 1

// Identity names a partition within one series of a route. Together with its number it
// identifies a record: every read of the record gives the same identity, and no other
// record has it. All generated ids of messages and dead letters derive from it, so that
// outputs agree on them.
type Identity string

// NewIdentity returns the identity of a partition.
func NewIdentity(routeUID, series, partition string) Identity {
	return Identity(routeUID + "/" + series + "/" + partition)
}

// AppendRecord appends the identity of a record as text, for example
// "0c6e7d1e/s1/orders-3/8812".
func (id Identity) AppendRecord(dst []byte, number int64) []byte {
	dst = append(append(dst, id...), '/')
	return strconv.AppendInt(dst, number, 10)
}

// MessageID returns the id of a message that has none of its own: 128 bits of a hash of
// the record's identity.
func (id Identity) MessageID(number int64) [16]byte {
	var buf [256]byte
	return xxh3.Hash128(id.AppendRecord(buf[:0], number)).Bytes()
}

// HashText derives a message id from a text, such as the id that the producer gave the message.
func (id Identity) HashText(text []byte) [16]byte {
	var buf [256]byte
	return xxh3.Hash128(append(append(append(buf[:0], id...), "/id/"...), text...)).Bytes()
}

// runBits is the number of bits for the records of one run: 274 billion records.
const runBits = 38

// RunNumbers returns the record numbers [first, end) of the run with this epoch.
// Sources without record numbers, such as queues, use them. The numbers rise from run
// to run and are never reused, even after a crash. A run that has used all its numbers
// ends and continues under a new epoch.
func RunNumbers(epoch uint64) (first, end int64, err error) {
	const epochs = 1 << (63 - runBits)
	if epoch >= epochs-1 {
		return 0, 0, fmt.Errorf("number records: epoch %d is above the limit of %d (delete the route and create it again)", epoch, epochs-2)
	}

	first = int64(epoch) << runBits
	return first, first + 1<<runBits, nil
}
