package kv

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"time"

	iradix "github.com/hashicorp/go-immutable-radix/v2"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/lease"
)

// ErrBadSnapshot means that a snapshot is damaged or incomplete.
var ErrBadSnapshot = errors.New("kv: bad snapshot")

// Snapshot is the state of a store at one revision. It shares the immutable tree, so it
// is cheap to take, and the store can change while the snapshot is written.
type Snapshot struct {
	tree      *iradix.Tree[*lease.KV]
	rev       int64
	nextLease lease.LeaseID
	leases    map[lease.LeaseID]time.Duration
}

// Snapshot returns the current state.
func (s *Store) Snapshot() *Snapshot {
	s.mu.RLock()
	defer s.mu.RUnlock()
	snapshot := &Snapshot{tree: s.tree, rev: s.rev, nextLease: s.nextLease, leases: make(map[lease.LeaseID]time.Duration, len(s.leases))}
	for id, state := range s.leases {
		snapshot.leases[id] = state.ttl
	}

	return snapshot
}

const (
	// The last byte of snapshotMagic is the version of the format.
	snapshotMagic = "mqbkv\x00\x00\x01"
	// maxFieldBytes bounds each key or value. A transaction cannot write more.
	maxFieldBytes = MaxTxnBytes
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// WriteTo writes the snapshot: magic, revision, leases, keys and a CRC-32C of all that.
// Leases are written with their TTL, since the remaining time is not part of the state.
func (n *Snapshot) WriteTo(w io.Writer) (int64, error) {
	sum := crc32.New(castagnoli)
	buf := bufio.NewWriterSize(io.MultiWriter(w, sum), 64<<10)
	var total int64
	put := func(buffer []byte) error {
		written, err := buf.Write(buffer)
		total += int64(written)
		return err
	}
	buffer := append([]byte(nil), snapshotMagic...)
	buffer = binary.AppendVarint(buffer, n.rev)
	buffer = binary.AppendVarint(buffer, int64(n.nextLease))
	buffer = binary.AppendUvarint(buffer, uint64(len(n.leases)))
	ids := slices.Sorted(maps.Keys(n.leases))
	for _, id := range ids {
		buffer = binary.AppendVarint(buffer, int64(id))
		buffer = binary.AppendVarint(buffer, int64(n.leases[id]))
	}

	buffer = binary.AppendUvarint(buffer, uint64(n.tree.Len()))
	if err := put(buffer); err != nil {
		return total, err
	}

	var err error
	n.tree.Root().Walk(func(_ []byte, kv *lease.KV) bool {
		buffer = appendBytes(buffer[:0], kv.Key)
		buffer = appendBytes(buffer, kv.Value)
		buffer = binary.AppendVarint(buffer, kv.Version)
		buffer = binary.AppendVarint(buffer, kv.CreateRevision)
		buffer = binary.AppendVarint(buffer, kv.ModRevision)
		buffer = binary.AppendVarint(buffer, int64(kv.Lease))
		err = put(buffer)
		return err != nil
	})
	if err == nil {
		err = buf.Flush()
	}

	if err != nil {
		return total, err
	}

	written, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.Sum32()))
	return total + int64(written), err
}

// Restore replaces the content of the store by a snapshot. If it returns an error, the
// store is unchanged. Watches that have seen all changes up to the snapshot continue.
// The others get ErrCompacted, since the changes in between are unknown.
func (s *Store) Restore(r io.Reader) error {
	in := &checksumReader{r: bufio.NewReaderSize(r, 64<<10)}
	fresh, err := readSnapshot(in)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadSnapshot, err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.tree, s.rev, s.nextLease, s.leases = fresh.tree, fresh.rev, fresh.nextLease, fresh.leases
	s.history.reset(s.rev)
	s.changed.Notify()
	return nil
}

// CheckSnapshot reads the first bytes of a snapshot or backup. It refuses one of a newer release,
// and any other file.
func CheckSnapshot(r io.Reader) error {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(r, magic); err != nil {
		return fmt.Errorf("magic %q: %w", magic, err)
	}

	last := len(magic) - 1
	if string(magic[:last]) != snapshotMagic[:last] || magic[last] == 0 {
		return fmt.Errorf("it begins with %q", magic)
	}

	return stateformat.Check("the snapshot of the coordinator", int(magic[last]), int(snapshotMagic[last]))
}

func readSnapshot(in *checksumReader) (*Store, error) {
	if err := CheckSnapshot(in); err != nil {
		return nil, err
	}

	store := &Store{
		rev:       in.readVarint(),
		nextLease: lease.LeaseID(in.readVarint()),
		leases:    map[lease.LeaseID]*leaseState{},
	}
	for count := in.readUvarint(); count > 0 && in.err == nil; count-- {
		id := lease.LeaseID(in.readVarint())
		store.leases[id] = &leaseState{ttl: time.Duration(in.readVarint()), keys: map[string]struct{}{}}
	}

	txn := iradix.New[*lease.KV]().Txn()
	for count := in.readUvarint(); count > 0 && in.err == nil; count-- {
		kv := &lease.KV{Key: string(in.readBytes()), Value: in.readBytes()}
		kv.Version, kv.CreateRevision, kv.ModRevision = in.readVarint(), in.readVarint(), in.readVarint()
		kv.Lease = lease.LeaseID(in.readVarint())
		if state := store.leases[kv.Lease]; state != nil {
			state.keys[kv.Key] = struct{}{}
		}

		txn.Insert([]byte(kv.Key), kv)
	}

	if in.err != nil {
		return nil, in.err
	}

	want := in.sum
	var tail [4]byte
	if _, err := io.ReadFull(in, tail[:]); err != nil {
		return nil, err
	}

	if got := binary.BigEndian.Uint32(tail[:]); got != want {
		return nil, fmt.Errorf("checksum is %08x, want %08x", want, got)
	}

	store.tree = txn.Commit()
	return store, nil
}

// checksumReader reads fields and computes the checksum. After an error all fields are
// zero.
type checksumReader struct {
	r   *bufio.Reader
	sum uint32
	err error
}

func (r *checksumReader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	r.sum = crc32.Update(r.sum, castagnoli, b[:n])
	return n, err
}

func (r *checksumReader) ReadByte() (byte, error) {
	b, err := r.r.ReadByte()
	if err == nil {
		r.sum = crc32.Update(r.sum, castagnoli, []byte{b})
	}

	return b, err
}

func (r *checksumReader) readVarint() int64 {
	if r.err != nil {
		return 0
	}

	var x int64
	x, r.err = binary.ReadVarint(r)
	return x
}

func (r *checksumReader) readUvarint() uint64 {
	if r.err != nil {
		return 0
	}

	var x uint64
	x, r.err = binary.ReadUvarint(r)
	return x
}

func (r *checksumReader) readBytes() []byte {
	n := r.readUvarint()
	if r.err == nil && n > maxFieldBytes {
		r.err = fmt.Errorf("field of %d bytes", n)
	}

	if r.err != nil {
		return nil
	}

	b := make([]byte, n)
	_, r.err = io.ReadFull(r, b)
	return b
}
