package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease/etcd"
)

const (
	// quotaWarnPercent and quotaFailPercent are parts of etcd's quota.
	quotaWarnPercent, quotaFailPercent = 80, 95
	// uncompactedRevisions is how many revisions a new etcd may have before its first compaction.
	uncompactedRevisions = 10_000
)

const (
	etcdPage      = " (docs/operation/deploy.md#use-etcd)"
	compactAdvice = "run etcdctl compact and etcdctl defrag, and set --auto-compaction-retention=5m"
)

// checkEtcd checks the size, the alarms and the compaction of etcd.
func (d *Doctor) checkEtcd(ctx context.Context) []wire.Check {
	if d.Etcd == nil {
		return nil
	}

	// An endpoint that is down uses up its time, so each step has its own.
	asking, cancel := context.WithTimeout(ctx, wire.PeerTimeout)
	defer cancel()
	storages := d.Etcd.Storages(asking)
	checks := storageChecks(storages)

	reading, cancel := context.WithTimeout(ctx, vitalsTimeout)
	defer cancel()
	history, err := d.Etcd.History(reading, d.Keys.ClusterUID())
	if err != nil {
		return append(checks, warned(checkCompaction, "", "unknown: "+err.Error(), "run mqbctl doctor again"))
	}

	return append(checks, compactionCheck(history, storages))
}

func storageChecks(storages []etcd.Storage) (checks []wire.Check) {
	var alarms []string
	for _, storage := range storages {
		checks = append(checks, sizeCheck(storage))
		alarms = append(alarms, storage.Alarms...)
	}

	if slices.Contains(alarms, "NOSPACE") {
		checks = append(checks, failed(checkAlarm, "", "NOSPACE: etcd has reached its quota, and refuses writes",
			compactAdvice+"; then run etcdctl alarm disarm"+etcdPage))
	}

	if slices.Contains(alarms, "CORRUPT") {
		checks = append(checks, failed(checkAlarm, "", "CORRUPT: the members of etcd have different data",
			"replace the member that etcdctl alarm list names, or restore a snapshot"+etcdPage))
	}

	if len(alarms) == 0 && slices.ContainsFunc(storages, func(storage etcd.Storage) bool { return storage.Err == nil }) {
		checks = append(checks, passed(checkAlarm, "", "none"))
	}

	return checks
}

func sizeCheck(storage etcd.Storage) wire.Check {
	switch {
	case errors.Is(storage.Err, etcd.ErrNeedsRoot):
		return warned(checkSize, storage.Endpoint, "unknown: "+storage.Err.Error(), "run etcdctl endpoint status as root, or upgrade etcd")
	case storage.Err != nil:
		return warned(checkSize, storage.Endpoint, storage.Err.Error(), "start this member of etcd, or remove it from --coordinator")
	}

	percent := 100 * storage.Size / view.QuotaOf(storage)
	check := wire.Check{Verdict: wire.VerdictOK, Check: checkSize, Subject: storage.Endpoint,
		Detail: fmt.Sprintf("%s of %s (%d %%), %s in use", wording.Size(storage.Size), wording.Size(view.QuotaOf(storage)), percent, wording.Size(storage.InUse))}
	if storage.Quota == 0 {
		check.Detail += "; this version hides its quota, so the default is assumed"
	}

	if percent < quotaWarnPercent {
		return check
	}

	check.Verdict, check.Advice = wire.VerdictWarn, "all routes stop when etcd is full: "+compactAdvice+etcdPage
	if storage.InUse < storage.Size/2 {
		check.Advice = "most of it is free, but counts against the quota: run etcdctl defrag" + etcdPage
	}

	if percent >= quotaFailPercent && storage.Quota > 0 {
		check.Verdict = wire.VerdictFail
	}

	return check
}

func compactionCheck(history etcd.History, storages []etcd.Storage) wire.Check {
	kept := wording.Count(history.Newest-history.Oldest+1, "revision")
	if history.Oldest > 1 {
		return passed(checkCompaction, "", fmt.Sprintf("compacted up to revision %d; it keeps %s", history.Oldest, kept))
	}

	isHalfFull := slices.ContainsFunc(storages, func(storage etcd.Storage) bool { return storage.InUse > view.QuotaOf(storage)/2 })
	if history.Newest < uncompactedRevisions && !isHalfFull {
		return passed(checkCompaction, "", "not compacted yet; it has only "+kept)
	}

	return warned(checkCompaction, "", "never compacted: it keeps all "+kept+", and grows until it is full",
		"start etcd with --auto-compaction-retention=5m"+etcdPage)
}
