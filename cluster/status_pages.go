package cluster

import (
	"bytes"
	"slices"

	"github.com/mqbridge/mqb/cluster/internal/statuses"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

// encodedStatus is a status with its pages, before they are compressed.
type encodedStatus struct {
	main  []byte
	pages [][]byte
}

func newEncodedStatus(status lease.NodeStatus, usesPages bool) encodedStatus {
	if !usesPages {
		return encodedStatus{main: encodeStatus(status)}
	}

	rest, pages := statuses.Split(status)
	return encodedStatus{encodeStatus(rest), lists.Map(pages, encodeStatus)}
}

func (s encodedStatus) isEqual(other encodedStatus) bool {
	return bytes.Equal(s.main, other.main) && slices.EqualFunc(s.pages, other.pages, bytes.Equal)
}

func (s encodedStatus) size() int {
	size := len(s.main)
	for _, page := range s.pages {
		size += len(page)
	}

	return size
}

// allReadPages reports whether no node of an older release is registered. It would see none of the partitions in pages.
func (r *statusReporter) allReadPages() bool {
	r.members.update()
	for _, member := range r.members.rows {
		if !member.value.ReadsPages {
			return false
		}
	}

	return r.members.listed
}

// statusOps returns the writes that turn the stored status into value. The main key comes after the pages,
// since readers ignore them until it counts them.
func (r *statusReporter) statusOps(id lease.LeaseID, value encodedStatus) (ops []lease.Op) {
	keys, name := r.node.keys, r.node.cfg.Name
	for i, page := range value.pages {
		if i >= len(r.value.pages) || !bytes.Equal(page, r.value.pages[i]) {
			ops = append(ops, lease.PutLeased(statuses.Page(keys, name, i), r.compressor.Compress(page), id))
		}
	}

	if !bytes.Equal(value.main, r.value.main) {
		ops = append(ops, lease.PutLeased(keys.Status(name), value.main, id))
	}

	if value.pages == nil && r.mayHavePages {
		ops = append(ops, lease.DeletePrefix(statuses.Pages(keys, name)))
	}

	return ops
}

// splitBySize divides operations into batches whose values have at most limit bytes, unless one alone is larger.
// It returns at least one batch. The caller may append to each.
func splitBySize(ops []lease.Op, limit int) (batches [][]lease.Op) {
	start, size := 0, 0
	for i, op := range ops {
		if size += len(op.Value); size > limit && i > start {
			batches = append(batches, ops[start:i:i])
			start, size = i, len(op.Value)
		}
	}

	return append(batches, ops[start:])
}
