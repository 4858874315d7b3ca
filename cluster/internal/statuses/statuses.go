// Package statuses stores the statuses of nodes in the coordinator, and reads them.
//
// A small status is one key. A large one has its partitions in further keys, called pages. So it can exceed
// the size of a transaction, and a change of one partition rewrites only one page. Pages are compressed,
// because etcd keeps every write until it is compacted.
package statuses

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"hash/crc32"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/lease"
)

const (
	// MaxBytes limits an encoded status or page. Transactions of the coordinator are limited to 1.5 MiB.
	MaxBytes = 1 << 20
	// pageCount lets a status and all its pages fit into the 128 operations of one transaction of etcd.
	pageCount = 64
	// maxUnpaged is the number of partitions that a status may have without pages.
	maxUnpaged = 256
)

// commonPrefix covers statuses and pages, so that one call lists both at the same revision.
func commonPrefix(keys lease.Keys) string { return strings.TrimSuffix(keys.Statuses(), "/") }

// Pages is the prefix of the pages of a node.
func Pages(keys lease.Keys, node string) string {
	return commonPrefix(keys) + "-pages/" + url.PathEscape(node) + "/"
}

// Page holds a lease.NodeStatus with some partitions of a node, in gzip. It is bound to the node's lease.
func Page(keys lease.Keys, node string, number int) string {
	return Pages(keys, node) + strconv.Itoa(number)
}

// IsLarge reports whether a status should be split.
func IsLarge(status lease.NodeStatus) bool {
	return len(status.Partitions)+len(status.Idle)+len(status.Unplaced) > maxUnpaged
}

// Split moves the partitions of a status to pages. Wedged ones stay, since the scheduler watches no pages.
func Split(status lease.NodeStatus) (rest lease.NodeStatus, pages []lease.NodeStatus) {
	rest, pages = status, make([]lease.NodeStatus, pageCount)
	rest.Partitions, rest.Idle, rest.Unplaced, rest.Pages = nil, nil, nil, pageCount
	pageOf := func(partition lease.PartitionStatus) *lease.NodeStatus {
		if partition.State == lease.StateWedged {
			return &rest
		}

		return &pages[crc32.ChecksumIEEE([]byte(partition.Route+"/"+partition.Partition))%pageCount]
	}

	for _, partition := range status.Partitions {
		page := pageOf(partition)
		page.Partitions = append(page.Partitions, partition)
	}

	for _, partition := range status.Idle {
		page := pageOf(partition)
		page.Idle = append(page.Idle, partition)
	}

	for _, partition := range status.Unplaced {
		page := pageOf(partition)
		page.Unplaced = append(page.Unplaced, partition)
	}

	return rest, pages
}

// Compressor compresses encoded pages. The zero value is ready for use. Not safe for concurrent use.
type Compressor struct{ writer *gzip.Writer }

// Compress returns the value of a Page.
func (c *Compressor) Compress(page []byte) []byte {
	if c.writer == nil {
		c.writer, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	}

	var value bytes.Buffer // its writes don't fail
	c.writer.Reset(&value)
	_, _ = c.writer.Write(page)
	_ = c.writer.Close()

	return value.Bytes()
}

// List returns the status of each node with all its partitions, in no order. It skips the nodes in except,
// and values that it cannot decode, since a newer version may have written them.
func List(ctx context.Context, coordinator lease.Coordinator, keys lease.Keys, except ...string) (map[string]lease.NodeStatus, error) {
	kvs, _, err := coordinator.List(ctx, commonPrefix(keys))
	if err != nil {
		return nil, err
	}

	values := make(map[string][]byte, len(kvs))
	for _, kv := range kvs {
		values[kv.Key] = kv.Value
	}

	statuses := map[string]lease.NodeStatus{}
	for _, kv := range kvs {
		node, ok := keys.SplitName(kv.Key)
		if !ok || !strings.HasPrefix(kv.Key, keys.Statuses()) || slices.Contains(except, node) {
			continue
		}

		status, err := lease.Decode[lease.NodeStatus](kv.Value)
		if err != nil {
			continue
		}

		for number := range min(status.Pages, len(kvs)) {
			addPage(&status, values[Page(keys, node, number)])
		}

		statuses[node] = status
	}

	return statuses, nil
}

func addPage(status *lease.NodeStatus, value []byte) {
	var page lease.NodeStatus
	reader, err := gzip.NewReader(bytes.NewReader(value))
	if err != nil || json.NewDecoder(io.LimitReader(reader, MaxBytes)).Decode(&page) != nil {
		return
	}

	status.Partitions = append(status.Partitions, page.Partitions...)
	status.Idle = append(status.Idle, page.Idle...)
	status.Unplaced = append(status.Unplaced, page.Unplaced...)
	status.Omitted += page.Omitted
}
