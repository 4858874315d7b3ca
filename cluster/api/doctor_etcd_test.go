package api

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease/etcd"
)

func TestDoctorJudgesTheSizeAndHistoryOfEtcd(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	small := etcd.Storage{Size: mib, InUse: mib, Quota: 100 * mib}
	for _, test := range []struct {
		got     Check
		verdict Verdict
		text    string
	}{
		{sizeCheck(small), VerdictOK, "1.0 MiB of 100.0 MiB (1 %)"},
		{sizeCheck(etcd.Storage{Size: 85 * mib, InUse: 80 * mib, Quota: 100 * mib}), VerdictWarn, "etcdctl compact"},
		{sizeCheck(etcd.Storage{Size: 96 * mib, InUse: mib, Quota: 100 * mib}), VerdictFail, "most of it is free"},
		{sizeCheck(etcd.Storage{Size: 3 << 30, InUse: 3 << 30}), VerdictWarn, "the default is assumed"},
		{sizeCheck(etcd.Storage{Err: etcd.ErrNeedsRoot}), VerdictWarn, "as root"},
		{sizeCheck(etcd.Storage{Err: errors.New("no answer")}), VerdictWarn, "start this member"},
		{storageChecks([]etcd.Storage{{Alarms: []string{"CORRUPT"}}})[1], VerdictFail, "restore a snapshot"},
		{compactionCheck(etcd.History{Oldest: 1, Newest: 500}, []etcd.Storage{small}), VerdictOK, "not compacted yet"},
		{compactionCheck(etcd.History{Oldest: 1, Newest: 50_000}, []etcd.Storage{small}), VerdictWarn, "--auto-compaction-retention"},
		{compactionCheck(etcd.History{Oldest: 49_001, Newest: 50_000}, nil), VerdictOK, "keeps 1000 revisions"},
	} {
		if test.got.Verdict != test.verdict || !strings.Contains(fmt.Sprint(test.got), test.text) {
			t.Errorf("got %+v, want %s with %q", test.got, test.verdict, test.text)
		}
	}
}
