package objectstore

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// marksFolder has a folder for each topic. The empty objects there say which topicVersion a topic id has.
const marksFolder = parts.ManifestStem + "s/topics/"

// markName finds the topic, the version, and the hashes of the cluster and the topic id in the name of a mark.
var markName = regexp.MustCompile(`(?:^|/)` + marksFolder + `([^/]+)/_([1-9]\d{0,8})\.([0-9a-f]{16})\.([0-9a-f]{16})\.\d{8}\.version$`)

// versionMark keeps the mark of a run's topic in the bucket. It is written again on each day with new parts,
// or a lifecycle rule would remove it before them.
type versionMark struct {
	topicVersion
	cluster, topicID string // hashes

	mu      sync.Mutex
	written string // the last name that is known to exist
}

// nameAfterVersion gives the parts of a run the names of its topic's version.
func (b *partBucket) nameAfterVersion(ctx context.Context, claim *connectors.Claim) (err error) {
	record := claim.Record
	if record.Source == "" && claim.RecordOf != nil { // with several outputs, only the route's own record has it
		if record, err = claim.RecordOf(ctx, claim.Partition.ID); err != nil {
			return err
		}
	}

	if b.mark, err = b.findVersion(ctx, claim.Partition.PartSource, record.Source); b.mark == nil || err != nil {
		return err
	}

	list := func(token string) (blob.Page, error) {
		return b.store.List(ctx, blob.Query{Prefix: b.prefix, Token: token, Limit: blob.PageSize})
	}

	// Earlier releases wrote no marks, so only the parts tell.
	if b.mark.written == "" && !claim.Record.Position.IsZero() && !claim.Record.WasSet && claim.Log != nil && hasNoParts(b.prefix, list) {
		claim.Log.Warn(fmt.Sprintf("the backup lacks its beginning: the route has a position, but %s has no parts, so it was emptied or the url has changed (%s)",
			b, remedy.BackupLacksBeginning()), "topic", b.mark.topic, logging.Surprise)
	}

	claim.Partition.PartSource = b.mark.String()
	return b.renewMark(ctx)
}

// hasNoParts lists a prefix up to the first object that isn't one of mqb's own notes. It is false if that fails.
func hasNoParts(prefix string, list func(token string) (blob.Page, error)) bool {
	isPart := func(object blob.Object) bool {
		name := "/" + strings.TrimPrefix(object.Key, prefix)
		return !strings.Contains(name, "/"+parts.ManifestStem) && !strings.Contains(name, "/.")
	}

	for token := ""; ; {
		page, err := list(token)
		if err != nil || slices.ContainsFunc(page.Objects, isPart) {
			return false
		}

		if token = page.Next; token == "" {
			return true
		}
	}
}

// findVersion returns the mark of a topic with this identity, or nil if that isn't one of Kafka. Only another id in
// the same cluster proves that the topic was created again. All partitions that start together get the same result.
func (b *partBucket) findVersion(ctx context.Context, topic, identity string) (*versionMark, error) {
	cluster, topicID, ok := kafkatopic.SplitIdentity(identity)
	if !ok {
		return nil, nil
	}

	hash := func(text string) string { return fmt.Sprintf("%016x", xxh3.HashString(text)) }
	mark := &versionMark{topicVersion: topicVersion{topic: topic}, cluster: hash(cluster), topicID: hash(topicID)}
	highest, isKnownCluster := 1, false
	err := b.EachIn(ctx, marksFolder+topic+"/", "", func(name string, _ int64) error {
		if found := markName.FindStringSubmatch(name); found != nil {
			version, _ := strconv.Atoi(found[2])
			highest, isKnownCluster = max(highest, version), isKnownCluster || found[3] == mark.cluster
			if found[3] == mark.cluster && found[4] == mark.topicID {
				mark.version, mark.written = max(mark.version, version), max(mark.written, name)
			}
		}

		return nil
	})

	switch {
	case mark.version > 0:
	case isKnownCluster:
		mark.version = highest + 1
	default:
		mark.version = highest
	}

	return mark, err
}

// renewMark makes sure that the run's topic has a mark of today.
func (b *partBucket) renewMark(ctx context.Context) error {
	mark := b.mark
	if mark == nil {
		return nil
	}

	mark.mu.Lock()
	defer mark.mu.Unlock()

	name := fmt.Sprintf("%s%s/_%d.%s.%s.%s.version", marksFolder, mark.topic, mark.version, mark.cluster, mark.topicID, time.Now().UTC().Format("20060102"))
	if name == mark.written {
		return nil
	}

	create := b.Create
	if b.weakness != nil {
		create = b.Replace
	}

	err := b.gate()
	if err == nil {
		err = create(ctx, name, nil)
	}

	if err == nil {
		mark.written = name
	}

	return err
}
