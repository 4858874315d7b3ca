package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/lease/etcd"
)

func TestDoctorJudgesTheSizeAndHistoryOfEtcd(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	small := etcd.Storage{Size: mib, InUse: mib, Quota: 100 * mib}
	for _, test := range []struct {
		got     wire.Check
		verdict wire.Verdict
		text    string
	}{
		{sizeCheck(small), wire.VerdictOK, "1.0 MiB of 100.0 MiB (1 %)"},
		{sizeCheck(etcd.Storage{Size: 85 * mib, InUse: 80 * mib, Quota: 100 * mib}), wire.VerdictWarn, "etcdctl compact"},
		{sizeCheck(etcd.Storage{Size: 96 * mib, InUse: mib, Quota: 100 * mib}), wire.VerdictFail, "most of it is free"},
		{sizeCheck(etcd.Storage{Size: 3 << 30, InUse: 3 << 30}), wire.VerdictWarn, "the default is assumed"},
		{sizeCheck(etcd.Storage{Err: etcd.ErrNeedsRoot}), wire.VerdictWarn, "as root"},
		{sizeCheck(etcd.Storage{Err: errors.New("no answer")}), wire.VerdictWarn, "start this member"},
		{storageChecks([]etcd.Storage{{Alarms: []string{"CORRUPT"}}})[1], wire.VerdictFail, "restore a snapshot"},
		{compactionCheck(etcd.History{Oldest: 1, Newest: 500}, []etcd.Storage{small}), wire.VerdictOK, "not compacted yet"},
		{compactionCheck(etcd.History{Oldest: 1, Newest: 50_000}, []etcd.Storage{small}), wire.VerdictWarn, "--auto-compaction-retention"},
		{compactionCheck(etcd.History{Oldest: 49_001, Newest: 50_000}, nil), wire.VerdictOK, "keeps 1000 revisions"},
	} {
		if test.got.Verdict != test.verdict || !strings.Contains(fmt.Sprint(test.got), test.text) {
			t.Errorf("got %+v, want %s with %q", test.got, test.verdict, test.text)
		}
	}
}
