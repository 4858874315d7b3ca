//go:build servers

package objectstore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

func TestAPromiseOfABackupSurvivesAChangeOfSettings(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"", "name_by: source_position", `folders: ["metadata:mqb.src.topic"]`} {
		r := newBackupRig(t, keys)
		promise := must(r.stage(0, 9).Seal(t.Context(), positionAt(0), positionAt(10), ""))

		r.settings, r.promised = "retention.ms=-1", []checkpoint.Intent{promise}
		if again := must(r.stage(0, 9).Seal(t.Context(), positionAt(0), positionAt(10), promise.Name)); again.Digest != promise.Digest {
			t.Errorf("%s: %s was promised, and the replay has %s", keys, promise.Digest, again.Digest)
		}
	}
}

func TestAReplayRecognizesPartsWithOtherSettings(t *testing.T) {
	t.Parallel()
	r := newBackupRig(t, "")
	r.write(0, 9)

	r.settings = "retention.ms=-1"
	if !must(r.stage(0, 9).(connectors.PartMatcher).Repeats(t.Context(), connectors.Range{First: 0, Last: 9})) {
		t.Error("the records would be in two parts")
	}
}

// The digest is from release d8d6d1f, which hashed the settings, and didn't store the compression.
func TestAPromisedSetOfAnEarlierReleaseIsKept(t *testing.T) {
	t.Parallel()
	const digest = "sha256:201666df5deea591808768be95fd64f3d4ca07e7e50838f7006c26c4837e7ef3"
	r := newBackupRig(t, `folders: ["metadata:mqb.src.topic"]`)
	r.settings = "compression.type=zstd&retention.ms=-1"
	promise := must(r.stage(0, 9).Seal(t.Context(), positionAt(0), positionAt(10), ""))

	promise.Digest = digest
	r.promised = []checkpoint.Intent{promise}
	if again := must(r.stage(0, 9).Seal(t.Context(), positionAt(0), positionAt(10), promise.Name)); again.Digest != digest {
		t.Errorf("the replay has the digest %s", again.Digest)
	}
}

func TestOnlyAnotherIDInTheSameClusterBeginsAVersion(t *testing.T) {
	t.Parallel()
	r := newBackupRig(t, "")
	for i, step := range []struct {
		identity  string
		partition int
		want      string
	}{
		{"kafka:cluster/AAAAAAAAAAAAAAAAAAAAAA==", 0, "t-"},
		{"kafka:cluster/first", 0, "t-"},
		{"kafka:cluster/sec/ond", 1, "t~v2-"},
		{"kafka:cluster/sec/ond", 0, "t~v2-"},
		{"kafka:other/third", 0, "t~v2-"},
		{"kafka:cluster/third", 0, "t~v3-"},
	} {
		r.identity, r.partition = step.identity, step.partition
		if name := filepath.Base(r.write(int64(i), int64(i))); !strings.HasPrefix(name, "part-"+step.want) {
			t.Errorf("%+v: %s", step, name)
		}
	}
}

func TestARestoreNeverMixesVersionsOfATopic(t *testing.T) {
	for _, ends := range []bool{true, false} {
		t.Run(fmt.Sprint("ends ", ends), func(t *testing.T) {
			r := newRestoreRig(t, fmt.Sprint("exit_on_empty: ", ends))
			r.write(partOf("t-0000000000", 0, 0), 1)
			r.expect("1")

			r.write(partOf("t-0000000000", 1, 1), 2)
			r.write(partOf("t~v2-0000000000", 0, 5), 3)
			if ends {
				r.expect("2")
			} else {
				r.expectError(connectors.ClassPermanent, "created again after this restore began")
			}
		})
	}
}

func TestTheHistoryOfABackupHasTheSettingsOfAllParts(t *testing.T) {
	t.Parallel()
	r := newBackupRig(t, "compression: zstd")
	var last string
	for i, settings := range []string{"retention.bytes=10", "retention.bytes=30&retention.ms=5", "retention.bytes=20&retention.ms=7", "retention.bytes=-1"} {
		r.settings = settings
		last = r.write(int64(i), int64(i))
	}

	check(t, os.WriteFile(last, []byte(strings.Repeat("damaged", 10)), 0o600))
	r.settings = "retention.bytes=20&retention.ms=6"
	r.write(4, 4)

	spec, _, err := decodeTestRoute(fmt.Sprintf("{faithful_copy: true, input: {object_store: {url: 'file://%s/'}}, output: {file: {path: /out}}}", r.dir))
	check(t, err)
	history := spec.Input.Config.(*Config).OpenHistory(spec).(*settingsHistory)
	defer history.Close()

	most, newest, err := history.Settings(t.Context(), "t")
	if most.Encode() != "retention.bytes=30" || newest[kafkatopic.RetentionTime] != "6" {
		t.Errorf("%s keeps most, and %s is the newest: %v", most.Encode(), newest.Encode(), err)
	}
}

func TestAnEmptiedBackupSaysThatItLacksItsBeginning(t *testing.T) {
	t.Parallel()
	r := newBackupRig(t, "")
	r.write(0, 9)
	for folder, isLacking := range map[string]bool{"nothing": false, "_mqb-manifests": false, "": true} {
		r.log.Reset()
		check(t, os.RemoveAll(filepath.Join(r.dir, folder)))
		if r.write(int64(10*r.epoch), int64(10*r.epoch+9)); strings.Contains(r.log.String(), "lacks its beginning") != isLacking {
			t.Errorf("without %q: %s", folder, &r.log)
		}
	}
}
