package objectstore

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func (c *Config) checkFolders(side route.Side) []error {
	errs := folders.Check(c.FolderConfig, side)
	if len(c.Folders) > 0 && (c.naming.setsDates && c.DatePartition || c.DateStyle == "hive") {
		errs = append(errs, errors.New("folders: replaces the folders of date_partition (remove date_partition and date_partition_style)"))
	}

	if err := folders.CheckReceipts(c.FolderConfig, c.NameBy != "write_time", c.isTyped()); err != nil && side == route.Output {
		errs = append(errs, err)
	}

	return errs
}

// folderWriter is a connectors.PlainWriter that makes an object for each folder of a batch.
type folderWriter struct {
	*batchWriter
	namer *folders.Namer
	// groups has the indexes of the messages of each folder, and numbers the index of each group.
	groups  [][]int
	numbers map[string]int
	scratch *message.Batch
}

// withFolders returns w itself if the output has no folders.
func (w *batchWriter) withFolders() (connectors.Writer, error) {
	layout, err := folders.Compile(w.sink.config.FolderConfig)
	if err != nil || layout == nil {
		return w, err
	}

	return &folderWriter{batchWriter: w, namer: layout.NewNamer(w.claim.Log), numbers: map[string]int{}, scratch: message.NewBatch()}, nil
}

// Write implements connectors.PlainWriter.
func (w *folderWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	var refused connectors.RowsError
	clear(w.numbers)
	for m := i; m < j; m++ {
		switch folder, err := w.namer.Folder(batch, m); {
		case err == nil, w.claim.Leg == connectors.LegDeadLetters: // a letter without a folder is kept at the top
			w.addToGroup(folder, m)
		default:
			refused.Add(m, err)
		}
	}

	for folder, number := range w.numbers {
		group := w.groups[number]
		w.scratch.Clear()
		for _, m := range group {
			w.scratch.AppendFrom(batch, m)
		}

		w.folder = folder
		err := w.batchWriter.Write(ctx, w.scratch, 0, len(group))
		if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
			for _, row := range rows.Rows {
				refused.Add(group[row.Index], row.Err)
			}
		} else if err != nil {
			return err
		}
	}

	return refused.AsError()
}

func (w *folderWriter) addToGroup(folder []byte, m int) {
	number, ok := w.numbers[string(folder)]
	if !ok {
		if number = len(w.numbers); number == len(w.groups) {
			w.groups = append(w.groups, nil)
		}

		w.numbers[string(folder)], w.groups[number] = number, w.groups[number][:0]
	}

	w.groups[number] = append(w.groups[number], m)
}
