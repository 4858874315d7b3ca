package run

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/preview"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/objectstore"
	"github.com/mqbridge/mqb/internal/durable"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// pendingSurvey is stored until a survey ends, so that a resumed copy repeats it.
const pendingSurvey = "pending"

// firstState returns the schema with which all parts begin, or nil. Only a new copy surveys its input. It stores
// the result, because a part that was promised before a crash must be made again with the same schema.
func (o typedOutput) firstState(ctx context.Context) ([]byte, error) {
	settings, hasFolders := partSettings(o.spec.Outputs()[o.leg].Endpoint.Config)
	if settings == nil || o.SurveyRecords == 0 {
		return nil, nil
	}

	path := filepath.Join(o.Options.DataDir, fmt.Sprint("schema-", o.leg))
	if o.resumes {
		state, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		} else if string(state) != pendingSurvey {
			return state, err
		}
	}

	if o.follow { // the last record of a growing file may be incomplete
		return nil, os.RemoveAll(path)
	}

	if err := storeSurvey(path, []byte(pendingSurvey)); err != nil {
		return nil, err
	}

	state := o.survey(ctx, *settings, hasFolders)
	if ctx.Err() != nil {
		return nil, &api.Error{Message: "interrupted while choosing the types: nothing was written", Code: api.CodeFailed}
	}

	return state, storeSurvey(path, state)
}

// partSettings returns nil unless an output writes parts.
func partSettings(config any) (_ *tabular.Settings, hasFolders bool) {
	if objects, ok := config.(*objectstore.Config); ok {
		return &objects.SchemaConfig, len(objects.Folders) > 0
	}

	if files, ok := config.(*file.Config); ok && files.NameBy == "source_position" {
		return &files.SchemaConfig, len(files.Folders) > 0
	}

	return nil, false
}

func storeSurvey(path string, state []byte) error {
	temporary, err := durable.WriteTemp(filepath.Dir(path), ".schema-*", state, 0o600)
	if err != nil {
		return fmt.Errorf("store the types of this copy: %w", err)
	}

	return errors.Join(os.Rename(temporary, path), durable.SyncDir(filepath.Dir(path)))
}

// survey never fails. The copy reports what can't be read, and the output warns if its parts differ.
func (o typedOutput) survey(ctx context.Context, settings tabular.Settings, hasFolders bool) []byte {
	scanner, err := o.openScanner()
	if err != nil {
		o.Log.Info("the parts choose their types separately", "reason", err)
		return nil
	}
	defer scanner.Close()

	note := time.AfterFunc(silenceLimit, func() {
		fmt.Fprintln(o.Err, "note: reading SRC once before the copy, so that all parts get the same types")
	})
	defer note.Stop()

	all := o.surveyPartitions(ctx, scanner, settings)
	if hasFolders && all.HasManyTables() { // each table keeps its own columns
		return nil
	}

	return all.State()
}

// surveyPartitions reads several partitions at a time. It merges them in their order, which is that of the columns.
func (o typedOutput) surveyPartitions(ctx context.Context, scanner *preview.Scanner, settings tabular.Settings) *tabular.Survey {
	all, _ := tabular.NewSurvey(settings) // they were validated
	partitions, _ := scanner.Partitions(ctx)
	hasFixedColumns := !scanner.HasSteps() && !o.spec.InputCapabilities().Changing // each partition is one file

	var records atomic.Int64
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))

	last := make(chan struct{})
	close(last)

	for i := 0; i < len(partitions) && records.Load() < o.SurveyRecords && ctx.Err() == nil; i++ {
		previous, done := last, make(chan struct{})
		last = done

		group.Go(func() error {
			defer close(done)

			own, _ := tabular.NewSurvey(settings)
			err := scanner.Scan(ctx, partitions[i], func(batch *message.Batch) bool {
				own.Add(batch)
				return records.Add(int64(batch.Read)) < o.SurveyRecords && !(hasFixedColumns && own.IsSettled())
			})

			<-previous
			all.Merge(own)

			return err
		})
	}

	if err := group.Wait(); err != nil {
		o.Log.Info("the types are chosen from a part of the input", "reason", err)
	}

	return all
}
