package pipeline

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// Many quick calls stage the records of each part, and a slow one uploads it.
func TestAnUploadIsLateOnlyComparedWithOtherUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats Stats
		stats.Read.Add(1)
		upload := func(takes time.Duration) (late cause.Side, obstacle error) {
			for range 10 {
				_ = watchedCall(&stats.watches.output, func() error { return nil })
			}

			_ = stats.notePublish(1, func() error {
				time.Sleep(takes)
				late, _ = stats.LateCall()
				obstacle = stats.Obstacle()
				return nil
			})
			return late, obstacle
		}

		_, _ = upload(3 * cause.LateAfter)
		if late, obstacle := upload(3 * cause.LateAfter); late != "" || obstacle != nil {
			t.Errorf("an upload of the usual length: late %q, obstacle %v", late, obstacle)
		}

		if late, obstacle := upload(2 * cause.HangsAfter); late != cause.Output || !errors.Is(obstacle, errWriteHangs) {
			t.Errorf("an upload that hangs: late %q, obstacle %v", late, obstacle)
		}
	})
}
