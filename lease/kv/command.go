package kv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/lease"
)

// Kind is the kind of a Command.
type Kind uint8

const (
	KindTxn Kind = iota + 1
	KindGrant
	KindRevoke
)

// Command is a change of a Store, as stored in a replicated log.
type Command struct {
	Kind     Kind
	Compares []lease.Compare // KindTxn
	Ops      []lease.Op      // KindTxn
	TTL      time.Duration   // KindGrant
	Lease    lease.LeaseID   // KindRevoke
}

// Outcome is the result of a Command. It depends only on the store and the command.
type Outcome struct {
	Result lease.Result  // KindTxn
	Lease  lease.LeaseID // KindGrant
	Err    error
}

// Apply executes a command.
func (s *Store) Apply(c Command) Outcome {
	var outcome Outcome
	switch c.Kind {
	case KindTxn:
		outcome.Result, outcome.Err = s.Txn(c.Compares, c.Ops)
	case KindGrant:
		outcome.Lease = s.Grant(c.TTL)
	case KindRevoke:
		s.Revoke(c.Lease)
	default:
		outcome.Err = fmt.Errorf("kv: unknown command %d", c.Kind)
	}

	return outcome
}

// errMalformed means that bytes are not a valid command.
var errMalformed = errors.New("kv: malformed command")

const commandVersion = 1

// AppendBinary appends the encoded command to b: a version byte, the kind and its
// fields. Numbers are varints; strings and values follow their length.
func (c *Command) AppendBinary(b []byte) []byte {
	b = append(b, commandVersion, byte(c.Kind))
	switch c.Kind {
	case KindTxn:
		b = binary.AppendUvarint(b, uint64(len(c.Compares)))
		for i := range c.Compares {
			item := &c.Compares[i]
			b = append(b, byte(item.Field))
			b = appendBytes(b, item.Key)
			b = binary.AppendVarint(b, item.Number)
			b = appendBytes(b, item.Value)
		}

		b = binary.AppendUvarint(b, uint64(len(c.Ops)))
		for i := range c.Ops {
			item := &c.Ops[i]
			b = append(b, byte(item.Kind))
			b = appendBytes(b, item.Key)
			b = appendBytes(b, item.Value)
			b = binary.AppendVarint(b, int64(item.Lease))
		}
	case KindGrant:
		b = binary.AppendVarint(b, int64(c.TTL))
	case KindRevoke:
		b = binary.AppendVarint(b, int64(c.Lease))
	}

	return b
}

func appendBytes[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// CheckCommand refuses an encoded command of a newer release.
func CheckCommand(b []byte) error {
	if len(b) == 0 {
		return nil
	}

	return stateformat.Check("an entry of the coordinator's log", int(b[0]), commandVersion)
}

// DecodeCommand decodes a command. The result does not refer to b.
func DecodeCommand(b []byte) (Command, error) {
	d := decoder{b: b}
	if d.readByte() != commandVersion {
		return Command{}, errMalformed
	}

	command := Command{Kind: Kind(d.readByte())}
	switch command.Kind {
	case KindTxn:
		// A compare or an operation takes at least 4 bytes. This bounds how much memory
		// a damaged count can allocate.
		command.Compares = make([]lease.Compare, d.readCount(4))
		for i := range command.Compares {
			command.Compares[i] = lease.Compare{Field: lease.Field(d.readByte()), Key: string(d.readBytes()), Number: d.readVarint(), Value: bytes.Clone(d.readBytes())}
		}

		command.Ops = make([]lease.Op, d.readCount(4))
		for i := range command.Ops {
			command.Ops[i] = lease.Op{Kind: lease.OpKind(d.readByte()), Key: string(d.readBytes()), Value: bytes.Clone(d.readBytes()), Lease: lease.LeaseID(d.readVarint())}
		}
	case KindGrant:
		command.TTL = time.Duration(d.readVarint())
	case KindRevoke:
		command.Lease = lease.LeaseID(d.readVarint())
	default:
		d.bad = true
	}

	if d.bad || len(d.b) > 0 {
		return Command{}, errMalformed
	}

	return command, nil
}

// decoder reads fields from the front of b. After an error all fields are zero.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) fail() {
	d.b, d.bad = nil, true
}

func (d *decoder) readByte() byte {
	if len(d.b) == 0 {
		d.fail()
		return 0
	}

	x := d.b[0]
	d.b = d.b[1:]
	return x
}

func (d *decoder) readUvarint() uint64 {
	x, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}

	d.b = d.b[n:]
	return x
}

func (d *decoder) readVarint() int64 {
	x, n := binary.Varint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}

	d.b = d.b[n:]
	return x
}

// readCount reads the number of items that follow, each of at least size bytes.
func (d *decoder) readCount(size int) int {
	n := d.readUvarint()
	if n > uint64(len(d.b)/size) {
		d.fail()
		return 0
	}

	return int(n)
}

func (d *decoder) readBytes() []byte {
	n := d.readCount(1)

	x := d.b[:n]
	d.b = d.b[n:]
	return x
}
