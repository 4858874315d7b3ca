package parts

import (
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// The names of parts, of unfinished files and of manifests begin with these.
const (
	partStem     = "part-"
	SpoolStem    = ".spool-"
	ManifestStem = "_mqb-manifest"
)

// guestMark begins the extension of a shared part in a place that may have an owner. The owner ignores such parts.
const guestMark = "auto."

// parseOwnedPart is parsePart for the parts that a manifest speaks for. The name may have a folder.
func parseOwnedPart(name string) (key string, r connectors.Range, ok bool) {
	key, r, ok = parsePart(path.Base(name))
	return key, r, ok && !isGuestPart(name)
}

func isGuestPart(name string) bool {
	return strings.Contains(name[strings.LastIndexByte(name, '-')+1:], "."+guestMark)
}

// partName names the part with the records first to last, both included. The order of names is the
// order of records.
func partName(prefix string, first, last int64, ext string) string {
	return prefix + message.SortKey(first) + "-" + message.SortKey(last) + "." + ext
}

// partKey returns "<source>-<number>", which says in the name of a part which partition its records
// came from.
func partKey(p connectors.Partition) string {
	return fmt.Sprintf("%s-%010d", strings.ReplaceAll(p.PartSource, "/", "%2F"), p.PartNumber)
}

// parsePart splits the name of a part into its key and its range.
func parsePart(name string) (key string, r connectors.Range, ok bool) {
	rest, ok := strings.CutPrefix(name, partStem)
	if !ok {
		return "", r, false
	}

	const tail = len("-") + message.SortKeyDigits + len("-") + message.SortKeyDigits
	// The extension follows the last digit: it may have several dots (jsonl.gz),
	// and so may the source.
	for dot := len(rest); dot > tail; {
		dot = strings.LastIndexByte(rest[:dot], '.')
		if dot <= tail {
			break
		}

		nums := rest[dot-tail : dot]
		first, err1 := strconv.ParseInt(nums[1:1+message.SortKeyDigits], 10, 64)
		last, err2 := strconv.ParseInt(nums[tail-message.SortKeyDigits:], 10, 64)
		if err1 == nil && err2 == nil && nums[0] == '-' && nums[1+message.SortKeyDigits] == '-' {
			return rest[:dot-tail], connectors.Range{First: first, Last: last}, true
		}
	}

	return "", r, false
}

// spoolName names an unfinished part. It begins with a dot, so that readers of the directory ignore
// it.
func spoolName(key string, epoch uint64, run string, n int) string {
	return fmt.Sprintf("%s%s-%020d-%s-%d", SpoolStem, key, epoch, strings.ReplaceAll(run, "/", "_"), n)
}

// spoolEpoch returns the epoch of a spool. ok is false if the name is not a spool of the partition.
func spoolEpoch(name, key string) (epoch uint64, ok bool) {
	rest, ok := strings.CutPrefix(name, SpoolStem+key+"-")
	if !ok || len(rest) < 20 {
		return 0, false
	}

	epoch, err := strconv.ParseUint(rest[:20], 10, 64)
	return epoch, err == nil
}
