package run

import (
	"context"
	"encoding/json"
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
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// pendingSurvey is stored until a survey ends, so that a resumed copy repeats it.
const pendingSurvey = "pending"

// A copy with --limit surveys up to one of these amounts, so that its types fit what --resume adds.
const (
	trialRecords = 1_000_000
	trialBytes   = 128 << 20
)

// firstSchema returns the schema with which all parts begin, or nil. Only a new copy surveys its input. It stores
// the result, because a part that was promised before a crash must be made again with the same schema.
func (o typedOutput) firstSchema(ctx context.Context) (*container.FirstSchema, error) {
	settings, hasFolders := partSettings(o.spec.Outputs()[o.leg].Endpoint.Config)
	if settings == nil || o.SurveyRecords == 0 {
		return nil, nil
	}

	path := filepath.Join(o.Options.DataDir, fmt.Sprint("schema-", o.leg))
	if o.resumes {
		if first, isPending, err := loadSurvey(path); !isPending {
			return first, err
		}
	}

	if o.follow { // the last record of a growing file may be incomplete
		return nil, os.RemoveAll(path)
	}

	if err := storeSurvey(path, []byte(pendingSurvey)); err != nil {
		return nil, err
	}

	first := o.survey(ctx, *settings, hasFolders)
	if ctx.Err() != nil {
		return nil, &api.Error{Message: "interrupted while choosing the types: nothing was written", Code: api.CodeFailed}
	}

	stored, _ := json.Marshal(first) // its types can't fail

	return first, storeSurvey(path, stored)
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

func loadSurvey(path string) (first *container.FirstSchema, isPending bool, _ error) {
	stored, err := os.ReadFile(path) // limited by storeSurvey, which wrote it from memory
	if isPending = string(stored) == pendingSurvey; err == nil && !isPending {
		err = json.Unmarshal(stored, &first)
	}

	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, fmt.Errorf("read the types of this copy: %w", err)
	}

	return first, isPending, nil
}

func storeSurvey(path string, state []byte) error {
	temporary, err := durable.WriteTemp(filepath.Dir(path), ".schema-*", state, 0o600)
	if err != nil {
		return fmt.Errorf("store the types of this copy: %w", err)
	}

	return errors.Join(os.Rename(temporary, path), durable.SyncDir(filepath.Dir(path)))
}

// survey never fails. The copy reports what can't be read, and the output warns if its parts differ.
func (o typedOutput) survey(ctx context.Context, settings tabular.Settings, hasFolders bool) *container.FirstSchema {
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

	all, surveyed := o.surveyPartitions(ctx, scanner, settings)
	if hasFolders && all.HasManyTables() { // each table keeps its own columns
		return nil
	}

	first := &container.FirstSchema{State: all.State()}
	if all.HasSettledKinds() {
		first.Only = surveyed
	}

	return first
}

// surveyPartitions reads several partitions at a time. It merges them in their order, which is that of the columns.
func (o typedOutput) surveyPartitions(ctx context.Context, scanner *preview.Scanner, settings tabular.Settings) (*tabular.Survey, map[string]bool) {
	all, _ := tabular.NewSurvey(settings) // they were validated
	partitions, _ := scanner.Partitions(ctx)
	hasFixedColumns := !scanner.HasSteps() && !o.spec.InputCapabilities().Changing // each partition is one file

	var records, bytes atomic.Int64
	wantsMore := func() bool {
		return records.Load() < o.SurveyRecords || records.Load() < trialRecords && bytes.Load() < trialBytes
	}

	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))

	surveyed, last := map[string]bool{}, make(chan struct{})
	close(last)

	for i := 0; i < len(partitions) && wantsMore() && ctx.Err() == nil; i++ {
		previous, done := last, make(chan struct{})
		surveyed[partitions[i].ID], last = true, done

		group.Go(func() error {
			defer close(done)

			own, _ := tabular.NewSurvey(settings)
			err := scanner.Scan(ctx, partitions[i], func(batch *message.Batch) bool {
				own.Add(batch)
				records.Add(int64(batch.Read))
				bytes.Add(int64(batch.Bytes()))

				return wantsMore() && !(hasFixedColumns && own.IsSettled())
			})

			<-previous
			all.Merge(own)

			return err
		})
	}

	if err := group.Wait(); err != nil {
		o.Log.Info("the types are chosen from a part of the input", "reason", err)
	}

	return all, surveyed
}
