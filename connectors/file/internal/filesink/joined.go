package filesink

import (
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesource"
	"github.com/mqbridge/mqb/message"
)

// nameInputFiles adds its file to the error of each refused record, if the partition has several files.
func (w *ownedFile) nameInputFiles(err error, batch *message.Batch) error {
	refused, ok := errors.AsType[*connectors.RowsError](err)
	if !ok || !filesource.IsJoined(w.claim.Partition) {
		return err
	}

	for i, row := range refused.Rows {
		if place := filesource.PlaceOf(batch, row.Index); place != "" {
			refused.Rows[i].Err = fmt.Errorf("%s: %w", place, row.Err)
		}
	}

	return err
}
