package objectstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
	"github.com/mqbridge/mqb/route"
)

// OpenHistory is called by the Kafka endpoint on the other side of a backup or a restore. Its result has an internal type.
func (c *Config) OpenHistory(spec *route.Spec) io.Closer {
	s := makeSource(c, spec)
	s.selection, _ = parseSelection(c.URL) // the input reports the error
	return &settingsHistory{source: s}
}

// settingsHistory is a backup.History. It reads the first record of each part, and all of the last part of each log.
type settingsHistory struct {
	source *source
	// samples has the settingsSample of each key of an unfinished search, which may take longer than one write may.
	samples sync.Map
	// decoded lets the samples share their few kafkatopic.Settings.
	decoded sync.Map
}

var _ backup.History = (*settingsHistory)(nil)

// settingsSample is what was read of a part. Its settings are nil if it had no record.
type settingsSample struct {
	most, last kafkatopic.Settings
	// These order the last parts of a topic. A copy of a backup may have one modification time for all.
	modified, lastTime int64
}

// Close implements backup.History.
func (h *settingsHistory) Close() error { return h.source.Close() }

// IsEmpty implements backup.History.
func (h *settingsHistory) IsEmpty(ctx context.Context) bool {
	store, err := h.source.store.Get(ctx)
	folder := h.source.selection.folder
	return err == nil && hasNoParts(folder, func(token string) (blob.Page, error) { return store.listPage(ctx, folder, token, blob.PageSize) })
}

// Settings implements backup.History.
func (h *settingsHistory) Settings(ctx context.Context, topic string) (most, newest kafkatopic.Settings, err error) {
	listed, err := h.source.listBackup(ctx, time.Time{})
	if err == nil && listed.newest[topic] == 0 {
		listed, err = h.source.listBackup(ctx, time.Now())
	}

	if err != nil {
		return nil, nil, err
	}

	var parts []blob.Object
	isLast := map[string]bool{}
	for _, name := range listed.logsOf[topicVersion{topic, listed.newest[topic]}] {
		log := slices.DeleteFunc(slices.Clone(listed.logs[name]), func(o blob.Object) bool { return o.Size <= maxEmptyBytes })
		if parts = append(parts, log...); len(log) > 0 {
			isLast[log[len(log)-1].Key] = true
		}
	}

	samples, err := h.sampleAll(ctx, parts, isLast)
	if err != nil {
		return nil, nil, err
	}

	var latest settingsSample
	for i, part := range parts {
		sample := samples[i]
		h.samples.Delete(part.Key)
		most = most.KeepingMost(sample.most)
		if isLast[part.Key] && sample.last != nil && cmp.Or(cmp.Compare(sample.modified, latest.modified), cmp.Compare(sample.lastTime, latest.lastTime)) > 0 {
			latest = sample
		}
	}

	return most.KeepingMost(latest.last), latest.last, nil
}

// sampleAll returns a sample of each part.
func (h *settingsHistory) sampleAll(ctx context.Context, parts []blob.Object, isLast map[string]bool) ([]settingsSample, error) {
	group, running := panics.WithContext(ctx)
	group.SetLimit(maxDownloads)
	samples := make([]settingsSample, len(parts))
	for i := 0; i < len(parts) && running.Err() == nil; i++ {
		if earlier, ok := h.samples.Load(parts[i].Key); ok {
			samples[i] = earlier.(settingsSample)
			continue
		}

		group.Go(func() (err error) {
			if samples[i], err = h.sample(running, parts[i], isLast[parts[i].Key]); err == nil {
				h.samples.Store(parts[i].Key, samples[i])
			}

			return err
		})
	}

	return samples, cmp.Or(group.Wait(), ctx.Err())
}

// sample ignores damage, which the restore reports when it gets there.
func (h *settingsHistory) sample(ctx context.Context, part blob.Object, isWhole bool) (settingsSample, error) {
	sample, batchSize := settingsSample{modified: part.Modified}, 1
	if isWhole {
		batchSize = partReaderBatch
	}

	reader, err := h.source.newPartReader(ctx, batchSize)
	if err != nil {
		return sample, err
	}

	reader.open(part)
	defer reader.closePart()

	for encoded := ""; isWhole || sample.last == nil; {
		batch, err := reader.read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) || errors.Is(err, blob.ErrChanged) || err != nil && isDamage(ctx, err) {
			break
		} else if err != nil {
			return sample, err
		}

		for m := range batch.Len() {
			sample.lastTime, _ = faithful.Number(batch, m, faithful.Timestamp)
			if text, _ := batch.Meta(m, backup.KafkaSettings); sample.last == nil || string(text) != encoded {
				encoded = string(text)
				shared, _ := h.decoded.LoadOrStore(encoded, kafkatopic.Decode(text))
				sample.last = shared.(kafkatopic.Settings)
				sample.most = sample.most.KeepingMost(sample.last)
			}
		}

		batch.Release()
	}

	return sample, nil
}
