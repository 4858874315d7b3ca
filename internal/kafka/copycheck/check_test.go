package copycheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

var (
	compacted = kafkatopic.Settings{kafkatopic.CleanupPolicy: "compact"}
	both      = kafkatopic.Settings{kafkatopic.CleanupPolicy: "compact,delete"}
	small     = kafkatopic.Settings{kafkatopic.RetentionBytes: "200"}
)

func compareLogs(t *testing.T, source, target *testLog, settings kafkatopic.Settings, options Options) Report {
	t.Helper()
	all := maps.Clone(kafkatopic.Usual)
	maps.Copy(all, settings)
	options.Memory = cmp.Or(options.Memory, MinMemory)

	report, err := Compare(t.Context(), &testSide{logs: []*testLog{source}, settings: all}, &testSide{logs: []*testLog{target}, settings: all}, options)
	if err != nil || report.IsClean != (len(report.Differences) == 0) {
		t.Fatalf("%+v: %v", report, err)
	}

	return report
}

func skippedText(report Report) string { return fmt.Sprint(report.Skipped) }

func TestTheFirstDifferenceIsNamed(t *testing.T) {
	const far = 3 * windowRecords
	many := func(from, to int) string { return numbered("v%d", from, to) }
	for name, c := range map[string]struct {
		source, target, want, skipped string
		settings                      kafkatopic.Settings
		hasMoved                      bool
	}{
		"equal, with other markers":       {source: "a . b c .", target: "a b . c"},
		"both empty":                      {},
		"missing":                         {source: "a b c", target: "a c", want: "missing 1"},
		"one of identical ones missing":   {source: "a b a b", target: "a a b", want: "missing 1"},
		"many missing":                    {source: many(0, 3*far), target: many(0, 5) + many(2*far, 3*far), want: "missing 5"},
		"behind":                          {source: "a b c", target: "a", want: "behind 1"},
		"not begun":                       {source: "a b c", want: "behind 0"},
		"extra":                           {source: "a b", target: "a x b", want: "extra >1"},
		"extra at the end":                {source: "a b", target: "a b x", want: "extra >2"},
		"extra in an empty one":           {target: "x", want: "extra >0"},
		"repeated":                        {source: "a b c", target: "a b a b c", want: "repeated >2"},
		"copied twice":                    {source: "- - - - a b", target: "- a b a b", want: "repeated >3"},
		"replay that is under way":        {source: many(0, 2*far), target: many(0, far) + many(0, 9), want: fmt.Sprint("repeated >", far)},
		"changed":                         {source: "a b c", target: "a . x c", want: "changed 1>2"},
		"only record changed":             {source: "a", target: "x", want: "changed 0>0"},
		"first changed after older ones":  {source: "- - a b c", target: "o p x b c", want: "changed 2>2"},
		"swapped":                         {source: "a b c d", target: "a c b d", want: "order 1>1"},
		"first two swapped":               {source: "- a b c", target: "o b a c", want: "order 1>1"},
		"earlier topic":                   {source: "a b", target: many(0, far) + "a b", want: "extra >0"},
		"started late":                    {source: many(0, 2*far), target: many(far, 2*far), want: "missing 0"},
		"started late, and lacks another": {source: "a b c d", target: "b d", want: "missing 0, missing 2"},

		"source has deleted":              {source: "- - c d", target: "a b c d", skipped: "2 records at the start of the target"},
		"source has deleted many":         {source: deleted(far) + many(far, 2*far), target: many(0, 2*far), skipped: fmt.Sprint(far, " records")},
		"source has deleted all":          {source: "- -", target: "a b", skipped: "2 records"},
		"source has deleted identical":    {source: "- - a b", target: "a a a b", skipped: "2 records"},
		"more than source has deleted":    {source: "- c", target: "a b c", want: "extra >0"},
		"gap after older ones":            {source: "- b@old c", target: "- k=a c", want: "missing 1"},
		"target has deleted old ones":     {source: "a@old b@old c", target: "- - c", skipped: "2 records at the start of the source"},
		"target has deleted many":         {source: numbered("v%d@old", 0, far) + "c", target: deleted(far) + "c", skipped: fmt.Sprint(far, " records")},
		"target has deleted all":          {source: "a@old b@old", target: "- -", skipped: "2 records"},
		"target has deleted identical":    {source: "a@old a@old b", target: "- a@old b", skipped: "1 record"},
		"target has deleted young ones":   {source: "a@old b c", target: "- - c", want: "missing 1"},
		"old ones were never copied":      {source: "a@old b", target: "b", want: "missing 0"},
		"target has deleted by size":      {source: "a b c", target: "- b c", settings: small, skipped: "1 record"},
		"deleted by size, and changed":    {source: "a b c d", target: "- x c d", settings: small, want: "changed 1>1"},
		"deleted by size, then changed":   {source: "a b c d", target: "- b x d", settings: small, want: "changed 2>2"},
		"target has deleted too much":     {source: "a b c", target: "- - c", settings: small, want: "missing 0"},
		"only compacted ones never lapse": {source: "k=1@old l=1", target: "- l=1", settings: compacted, want: "missing 0"},

		"compacted alike":            {source: "_ k=2", target: "_ k=2", settings: compacted},
		"source is compacted":        {source: "_ l=1 k=2", target: "k=1 l=1 k=2", settings: compacted, skipped: "last record of each key"},
		"target is compacted":        {source: "k=1 l=1 k=2", target: "_ l=1 k=2", settings: compacted, skipped: "last record of each key"},
		"tombstone has gone":         {source: "l=1 _ _", target: "l=1 k=1 k=", settings: compacted, skipped: "last record of each key"},
		"only the target compacts":   {source: "k=1 l=1 k=2", target: "_ l=1 k=2", want: "missing 0"},
		"not compacted yet":          {source: "l=1 k=1 k=2", target: "l=1 k=2", settings: compacted, want: "missing 1"},
		"tombstone was missed":       {source: "l=1 _ _ m=1", target: "l=1 k=1 m=1", settings: compacted, want: "extra >1"},
		"last record differs":        {source: "_ l=1 k=2", target: "k=1 l=1 k=3", settings: compacted, want: "behind 2"},
		"deleted key stays":          {source: "_ k= m=1", target: "k=1 m=1", settings: compacted, want: "changed 1>0"},
		"key is missing":             {source: "_ l=1 k=2", target: "k=1 k=2", settings: compacted, want: "missing 1"},
		"last value differs":         {source: "_ k=2 l=1", target: "k=1 k=3 l=1", settings: compacted, want: "changed 1>1"},
		"keys are swapped":           {source: "_ k=2 l=1", target: "k=1 l=1 k=2", settings: compacted, want: "order 1>1"},
		"compacted and behind":       {source: "_ l=1 k=2", target: "k=1 l=1", settings: compacted, want: "behind 2"},
		"compacted and trimmed":      {source: "- _ l=1 k=2", target: "o=1 k=1 l=1 k=2", settings: both, skipped: "1 record at the start of the target"},
		"trimmed and compacted":      {source: "o=1@old k=1 l=1 k=2", target: "- _ l=1 k=2", settings: both, skipped: "1 record at the start of the source"},
		"once compacted, no key now": {source: "_ k=2 a b", target: "k=1 k=2 b", want: "missing 2"},

		"moved":                           {source: "a b", target: "x a y b z", hasMoved: true, skipped: "2 records of other producers"},
		"moved and missing":               {source: "a b c", target: "a x c", hasMoved: true, want: "missing 1"},
		"moved and behind":                {source: "a b c", target: "a x y", hasMoved: true, want: "behind 1"},
		"moved and repeated":              {source: "a b", target: "a b x b", hasMoved: true, want: "repeated >3"},
		"moved, and copied twice at once": {source: "- b c d", target: "a b c a b c d", hasMoved: true, want: "repeated >4"},
		"copied twice at once":            {source: deleted(99) + many(0, 12), target: many(0, 10) + many(0, 12), want: "repeated >10"},
		"moved and replayed":              {source: many(0, far), target: many(0, far) + many(0, far), hasMoved: true, want: "repeated >"},
		"moved and overwritten":           {source: "l=1 k=1 m=1", target: "l=1 _ m=1 k=9 n=1", settings: compacted, hasMoved: true, skipped: "1 key"},
		"moved, and stopped early":        {source: "l=1 _ _ m=1 k=2", target: "l=1 _ k=1 m=1 n=1", settings: compacted, hasMoved: true, want: "behind 4"},
		"moved, and missed a tombstone":   {source: "l=1 _ _ m=1", target: "l=1 _ k=1 m=1 n=1", settings: compacted, hasMoved: true, want: "extra >2"},
		"once compacted, copy still is":   {source: "_ k=2 k=3 k=4", target: "_ _ _ k=4", want: "missing 1"},
		"compacted, and a copy is lost":   {source: "_ k=2 k=3", target: "k=1 k=3", settings: compacted, want: "missing 1"},
		"moved, key is missing":           {source: "l=1 _ k=1 m=1", target: "l=1 m=0 m=1 n=1", settings: compacted, hasMoved: true, want: "missing 2"},
	} {
		t.Run(name, func(t *testing.T) {
			report := compareLogs(t, logOf(c.source), logOf(c.target), c.settings, Options{HasMoved: c.hasMoved})
			if got := summary(report); got != c.want && (!strings.HasSuffix(c.want, ">") || !strings.HasPrefix(got, c.want)) {
				t.Errorf("got %q, want %q: %v", got, c.want, report.Differences)
			}

			if !strings.Contains(skippedText(report), c.skipped) || c.skipped == "" && c.want == "" && len(report.Skipped) > 0 {
				t.Errorf("skipped %v, want %q", report.Skipped, c.skipped)
			}
		})
	}
}

func TestAQuickCheckSeesTheEnds(t *testing.T) {
	long := numbered("v%d", 0, 20_000)
	for _, c := range [][3]string{
		{long, long, ""},
		{"- - c d", "a b c d", ""},
		{"a@old b", "- b", ""},
		{"_ k=2", "k=1 k=2", ""},
		{deleted(5000) + numbered("v%d", 5000, 20_000), long, ""},
		{long, numbered("v%d", 10_000, 20_000), "missing 0"},
		{"- a@old b@old" + numbered("v%d@old", 0, 1000) + "y z", "y z", "missing 1"},
		{"a b", "- b", "missing 0"},
		{"a b", "x a b", "extra >0"},
		{"a b", "a@old b", "changed 0>0"},
		{"a b", "", "behind 0"},
		{"a b c", "a c", ""},
		{"a b c", "a x c", ""},
		{"a b c", "a b b c", ""},
		{"a b", "a b x", ""},
		{long + "z", long, "behind 20000"},
	} {
		source, target := logOf(c[0]), logOf(c[1])
		report := compareLogs(t, source, target, nil, Options{IsQuick: true})
		if got := summary(report); got != c[2] || source.reads+target.reads > 8 {
			t.Errorf("%.30s and %.30s: got %q after %d reads, want %q", c[0], c[1], got, source.reads+target.reads, c[2])
		}

		lagging := compareLogs(t, source, target, nil, Options{IsQuick: true, SkipsLag: true})
		if lagging.IsClean != (c[2] == "" || strings.HasPrefix(c[2], "behind")) {
			t.Errorf("%.30s and %.30s, with a lag: %v", c[0], c[1], lagging.Differences)
		}
	}
}

func TestPatienceLastsWhileTheRouteMoves(t *testing.T) {
	for _, c := range []struct {
		format, first, other, want string
		copied                     int
	}{
		{format: "v%d", copied: 10},
		{format: "v%d", copied: 7, want: "behind 7"},
		{format: "v%d", copied: 7, other: "x", want: "behind 7"},
		{format: "k%d=1", first: "_", copied: 10},
		{format: "k%d=1", first: "_", copied: 7, want: "behind 8"},
	} {
		synctest.Test(t, func(t *testing.T) {
			source, target := logOf(c.first+numbered(c.format, 0, 10)), logOf(strings.ReplaceAll(c.first, "_", "k0=0"))
			began, next := time.Now(), 0
			target.onRead = func() {
				if target.write(c.other); next < c.copied && time.Since(began) > time.Duration(next)*8*time.Second {
					target.write(numbered(c.format, next, next+1))
					next++
				}

				time.Sleep(100 * time.Millisecond)
			}

			report := compareLogs(t, source, target, compacted, Options{Patience: 10 * time.Second, HasMoved: c.other != ""})
			if got := summary(report); got != c.want || time.Since(began) > 90*time.Second {
				t.Errorf("%+v: got %q after %v", c, got, time.Since(began))
			}
		})
	}
}

// compact removes records that have a successor, and tombstones with all before them, up to an offset.
func (l *testLog) compact(upTo int64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	last := map[uint64]int64{}
	for _, record := range l.records {
		last[record.Key] = record.Offset
	}

	l.records = slices.DeleteFunc(l.records, func(record Record) bool {
		isRemoved := record.Offset < upTo && record.Offset < last[record.Key]
		if isRemoved {
			l.holes = append(l.holes, record.Offset)
		}

		return isRemoved
	})
}

// Hazard: records flow and both sides compact while they are read, so no moment has equal sides.
// The lost record has no successor, and there are no tombstones. TestTheFirstDifferenceIsNamed pins the other cases.
func TestABusyCompactedTopicGivesNoFalseAlarm(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			source, target, keys := logOf("lost=1"), logOf(""), 1+random.IntN(300)
			isLossy := seed%2 == 1
			if !isLossy {
				target.write("lost=1")
			}

			var pending []string
			work := func() {
				for range random.IntN(20) {
					text := fmt.Sprintf("k%d=%d", random.IntN(keys), source.end)
					source.write(text)
					pending = append(pending, text)
				}

				n := random.IntN(len(pending) + 1)
				target.write(strings.Join(pending[:n], " "))
				pending = pending[n:]
				for _, log := range []*testLog{source, target} {
					if random.IntN(4) == 0 {
						log.compact(random.Int64N(log.end + 1))
					}
				}

				time.Sleep(time.Second)
			}

			for range 100 {
				work()
			}

			source.onRead, target.onRead = work, work
			report := compareLogs(t, source, target, compacted, Options{Patience: time.Minute, Memory: int64(keyBytes * (100 + random.IntN(900)))})
			if want := map[bool]string{true: "missing 0"}[isLossy]; summary(report) != want {
				t.Errorf("seed %d: got %v, want %q", seed, report.Differences, want)
			}
		})
	}
}

func TestKeysThatDontFitAreComparedInGroups(t *testing.T) {
	source := "_" + numbered("k%d=1", 0, 1000)
	options := Options{Memory: 2 * keyBytes * 100}
	report := compareLogs(t, logOf(source), logOf("k0=0"+numbered("k%d=1", 0, 1000)), compacted, options)
	if !report.IsClean || report.Records != 1000 || !strings.Contains(skippedText(report), "groups of keys") {
		t.Errorf("got %+v", report)
	}

	for lost := 1; lost < 999; lost += 37 {
		target := logOf("k0=0" + numbered("k%d=1", 0, lost) + numbered("k%d=1", lost+1, 1000))
		if report := compareLogs(t, logOf(source), target, compacted, options); !strings.HasSuffix(summary(report), fmt.Sprint(" ", lost+1)) {
			t.Errorf("without key %d: got %q", lost, summary(report))
		}
	}
}

func TestRetentionDuringTheCheckStartsItAgain(t *testing.T) {
	source, target := logOf("a b c"), logOf("a b c")
	source.onRead = func() { source.start, source.records = 1, source.records[len(source.records)-2:] }
	if report := compareLogs(t, source, target, nil, Options{}); !report.IsClean || report.Records != 2 {
		t.Errorf("got %+v", report)
	}
}

func TestWhatCantBeReadIsNotProved(t *testing.T) {
	for _, failure := range []error{errors.New("a disk has failed"), ErrOpenTransaction, ErrOvertaken} {
		for side := range 2 {
			logs := []*testLog{logOf(numbered("v%d", 0, 9000)), logOf(numbered("v%d", 0, 9000))}
			logs[side].failures = map[int64]error{8000: failure}
			if report := compareLogs(t, logs[0], logs[1], nil, Options{}); summary(report) != "unreadable" || report.Records != 0 {
				t.Errorf("%v on side %d: got %+v", failure, side, report)
			}
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	side := &testSide{logs: []*testLog{logOf("a")}}
	side.logs[0].onRead = cancel
	if report, err := Compare(ctx, side, side, Options{}); report.IsClean || err == nil {
		t.Errorf("an interrupted check gives %+v, %v", report, err)
	}

	if _, err := Compare(t.Context(), &testSide{}, &testSide{}, Options{}); err == nil {
		t.Error("an input without topics is proved")
	}
}

func TestTopicsAndSettingsAreCompared(t *testing.T) {
	logs := func(texts ...string) (all []*testLog) {
		for _, text := range texts {
			all = append(all, logOf(text))
		}

		return all
	}

	source := &testSide{logs: logs("a", ""), settings: kafkatopic.Usual}
	for _, c := range []struct {
		target        *testSide
		want, skipped string
	}{
		{&testSide{}, "topic", ""},
		{&testSide{logs: logs("a"), settings: kafkatopic.Usual}, "topic", ""},
		{&testSide{logs: logs("", "", "a"), settings: kafkatopic.Usual}, "topic", ""},
		{&testSide{logs: logs("x", "", ""), settings: kafkatopic.Usual}, "topic, changed 0>0", ""},
		{&testSide{logs: logs("a", ""), settings: kafkatopic.Settings{kafkatopic.RetentionTime: "5", kafkatopic.RetentionBytes: "5"}}, "setting, setting", ""},
		{&testSide{logs: logs("a", ""), settings: kafkatopic.Settings{kafkatopic.TimestampType: "LogAppendTime"}}, "setting", ""},
		{&testSide{logs: logs("a", "")}, "", "the settings, which can't be read"},
		{&testSide{logs: logs("a"), isBackup: true}, "", ""},
		{&testSide{isBackup: true}, "behind 0", ""},
	} {
		report, err := Compare(t.Context(), source, c.target, Options{})
		if err != nil || summary(report) != c.want || !strings.Contains(skippedText(report), c.skipped) {
			t.Errorf("%+v: got %+v, %v", c.target, report, err)
		}
	}
}

func TestAllPartsOfABackupAreRead(t *testing.T) {
	backup := &testSide{logs: []*testLog{logOf(numbered("v%d", 0, 20_000))}, isBackup: true}
	backup.logs[0].failures = map[int64]error{19_000: Finding{Kind: KindDamagedPart, Text: "a part is damaged"}}

	alone, err := CheckBackup(t.Context(), backup, Options{})
	if err != nil || summary(alone) != "damaged_part" || alone.Records != 20_000 {
		t.Errorf("alone: got %+v, %v", alone, err)
	}

	// The restore has stopped long before the damage.
	restore, err := Compare(t.Context(), backup, &testSide{logs: []*testLog{logOf("v0")}}, Options{})
	if err != nil || summary(restore) != "damaged_part, behind 1" {
		t.Errorf("with a restore: got %+v, %v", restore, err)
	}
}

func TestARestoreMayOnlyCompactLikeItsOriginal(t *testing.T) {
	for policy, want := range map[string]string{"compact": "", "delete": "missing 0"} {
		backup := &testSide{logs: []*testLog{logOf("k=1 k=2")}, settings: kafkatopic.Settings{kafkatopic.CleanupPolicy: policy}, isBackup: true}
		if report, err := Compare(t.Context(), backup, &testSide{logs: []*testLog{logOf("_ k=2")}, settings: compacted}, Options{}); err != nil || summary(report) != want {
			t.Errorf("%s: got %+v, %v", policy, report, err)
		}
	}
}

func TestARestoreNeedsThePartitionsOfItsOriginal(t *testing.T) {
	for partitions, want := range map[int]string{1: "topic", 2: "", 3: "topic"} {
		backup := &testSide{logs: []*testLog{logOf("a")}, partitions: partitions, isBackup: true}
		if report, err := Compare(t.Context(), backup, &testSide{logs: []*testLog{logOf("a"), logOf("")}}, Options{}); err != nil || summary(report) != want {
			t.Errorf("%d partitions: got %+v, %v", partitions, report, err)
		}
	}
}

func TestNoRetentionExcusesABackup(t *testing.T) {
	source := &testSide{logs: []*testLog{logOf("a@old b")}, settings: kafkatopic.Usual}
	if report, err := Compare(t.Context(), source, &testSide{logs: []*testLog{logOf("- b")}, isBackup: true}, Options{}); err != nil || summary(report) != "missing 0" {
		t.Errorf("got %+v, %v", report, err)
	}
}

func TestHashesTellRecordsApart(t *testing.T) {
	digester := &Digester{ignoredHeaders: []string{"own"}}
	hash := func(key, value []byte, headers ...string) Content {
		content := digester.Content(key, value, 1)
		for _, header := range headers {
			name, value, hasValue := strings.Cut(header, ":")
			digester.AddHeader(&content, name, map[bool][]byte{true: []byte(value)}[hasValue])
		}

		return content
	}

	all := []Content{
		hash(nil, nil), hash([]byte{}, nil), hash(nil, []byte{}), hash(nil, nil, "a"), hash(nil, nil, "a:"), hash(nil, nil, "a:b"), hash(nil, nil, "ab:"),
		hash(nil, nil, "a:1", "b:2"), hash(nil, nil, "b:2", "a:1"), hash(nil, nil, "a:2", "b:1"), hash(nil, nil, "a:b", "a:b"),
	}
	for i, content := range all {
		if slices.Index(all, content) != i {
			t.Errorf("record %d equals record %d", i, slices.Index(all, content))
		}
	}

	if hash(nil, nil, "own:1", "a:b") != hash(nil, nil, "a:b") {
		t.Error("a header of the output counts")
	}
}
