package objectstore

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

// byTime is the log of all objects that are named by their time.
const byTime = "by-time"

// backupListing has the objects of a backup, which never changes. A log is the objects that an output wrote one
// after another, such as the parts of one Kafka partition. Each log is a partition of the restore.
type backupListing struct {
	logs map[string][]blob.Object // in the order of compareNames
	// logsOf has the names of the logs of each Kafka topic that have records.
	logsOf map[topicVersion][]string
	// newest has the highest version of each topic in logsOf, and marked the highest one with a versionMark.
	newest, marked map[string]int
	// receipts has the ranges for which sets of parts were written, by log.
	receipts   map[string][]connectors.Range
	began, due time.Time
	took       time.Duration
	now        time.Time // of the store
}

// current returns the version of a topic that was backed up last, even if it has no parts.
func (l *backupListing) current(topic string) int { return max(l.newest[topic], l.marked[topic]) }

// noteManifest keeps what the name of a receipt or a versionMark says. It ignores other objects.
func (l *backupListing) noteManifest(o blob.Object) {
	switch path.Ext(o.Key) {
	case ".receipt":
		if span, _, ok := rangeOf(o.Key); ok && o.Size > 0 {
			log := strings.TrimPrefix(partName.FindStringSubmatch(path.Base(o.Key))[1], "part-")
			l.receipts[log] = append(l.receipts[log], span)
		}
	case ".version":
		if found := markName.FindStringSubmatch(o.Key); found != nil {
			version, _ := strconv.Atoi(found[2])
			l.marked[found[1]] = max(l.marked[found[1]], version)
		}
	}
}

// compareNames orders the objects of a log. Folders of dates don't count, since the clocks of nodes may differ.
func compareNames(a, b string) int {
	return cmp.Or(strings.Compare(path.Base(a), path.Base(b)), strings.Compare(a, b))
}

// objectsAfter returns the objects of a log that follow a key, or all if that is empty.
func objectsAfter(log []blob.Object, key string) []blob.Object {
	return log[sort.Search(len(log), func(i int) bool { return key == "" || compareNames(log[i].Key, key) > 0 }):]
}

// logOf returns the log of a key. An object with an unknown name is a log of its own.
func (s *source) logOf(key string) string {
	name := path.Base(key)
	if part := partName.FindStringSubmatch(name); part != nil {
		return strings.TrimPrefix(part[1], "part-")
	}

	if writeTimeName.MatchString(name) {
		return byTime
	}

	return strings.TrimPrefix(key, path.Dir(s.selection.listPrefix())+"/")
}

// listBackup returns a listing that began after a time. All partitions on a node share it.
func (s *source) listBackup(ctx context.Context, after time.Time) (*backupListing, error) {
	isRecent := func(listed *backupListing) bool { return listed != nil && listed.began.After(after) }
	if listed := s.backup.Load(); isRecent(listed) {
		return listed, nil
	}

	select {
	case s.listingTurn <- struct{}{}:
		defer func() { <-s.listingTurn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if listed := s.backup.Load(); isRecent(listed) {
		return listed, nil
	}

	listed, err := s.listLogs(ctx)
	if err == nil {
		s.backup.Store(listed)
	}

	return listed, err
}

// listLogs lists twice. While the backup runs, one listing may miss a part and still find the next one. The second
// listing has all parts before those that the first one found.
func (s *source) listLogs(ctx context.Context) (*backupListing, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, err
	}

	listed := &backupListing{
		logs: map[string][]blob.Object{}, logsOf: map[topicVersion][]string{}, newest: map[string]int{}, marked: map[string]int{},
		receipts: map[string][]connectors.Range{}, began: time.Now(),
	}
	last, requests := map[string]string{}, 0
	for _, isFirst := range []bool{true, false} {
		for token, hasMore := "", true; hasMore; requests++ {
			page, err := store.listPage(ctx, s.selection.listPrefix(), token, blob.PageSize)
			if err != nil {
				return nil, err
			}

			for _, o := range page.Objects {
				if isFirst {
					listed.noteManifest(o)
				}

				if !s.selection.matches(o.Key) || s.isMarker(o.Key) || checkpointKey.MatchString(o.Key) {
					continue
				}

				log := s.logOf(o.Key)
				if isNewer := last[log] == "" || compareNames(o.Key, last[log]) > 0; isFirst && isNewer {
					last[log] = o.Key
				} else if !isFirst && !isNewer {
					listed.logs[log] = append(listed.logs[log], o)
				}
			}

			token, hasMore, listed.now = page.Next, page.Next != "", page.Now
		}
	}

	for name, objects := range listed.logs {
		slices.SortFunc(objects, func(a, b blob.Object) int { return compareNames(a.Key, b.Key) })
		if log, ok := parseKafkaLog(name); ok && findPart(objects, 0) < len(objects) {
			listed.logsOf[log.topicVersion] = append(listed.logsOf[log.topicVersion], name)
			listed.newest[log.topic] = max(listed.newest[log.topic], log.version)
		}
	}

	listed.took = time.Since(listed.began)
	listed.due = time.Now().Add(time.Duration(requests) * cmp.Or(s.config.PollingInterval, defaultPolling) / 2)
	return listed, nil
}

// backupPartitions returns a partition for each log. The versions of a Kafka partition share one.
func (s *source) backupPartitions(ctx context.Context) ([]connectors.Partition, error) {
	var after time.Time
	if listed := s.backup.Load(); listed != nil && time.Now().After(listed.due) {
		after = listed.began
	}

	listed, err := s.listBackup(ctx, after)
	if err != nil {
		return nil, err
	}

	if len(listed.logs) == 0 && s.spec.ExitOnEmpty {
		return nil, connectors.Permanent(fmt.Errorf("object_store: no object matches %s", s), "check the prefix")
	}

	partitions := make([]connectors.Partition, 0, len(listed.logs))
	for log := range listed.logs {
		if versioned, ok := parseKafkaLog(log); ok {
			versioned.version = 1
			log = versioned.String()
		}

		id := path.Join(s.node, log)
		partitions = append(partitions, connectors.Partition{
			ID: id, Node: s.node, Attributes: map[string]string{attrLog: log}, PartSource: fmt.Sprintf("objects-%016x", xxh3.HashString(s.String()+"\n"+id)),
		})
	}

	slices.SortFunc(partitions, func(a, b connectors.Partition) int { return strings.Compare(a.ID, b.ID) })
	return slices.CompactFunc(partitions, func(a, b connectors.Partition) bool { return a.ID == b.ID }), nil
}
