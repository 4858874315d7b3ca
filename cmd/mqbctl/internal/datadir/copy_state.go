package datadir

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/route"
)

const (
	// finishedFile marks the state of a complete copy.
	finishedFile = "finished"
	// limitedFile marks the state of a copy from a queue that ended by --limit or --wait. It
	// expires like a complete one, but until then the next copy continues it.
	limitedFile = "limited"
	// KeepFinished is how long --resume can continue a complete copy, if its position is
	// in the destination.
	KeepFinished = 7 * 24 * time.Hour
	// ForgetTimeout limits the removal of one position.
	ForgetTimeout = 5 * time.Second
)

// KeepsPosition reports whether the position of a copy is in its destination.
func KeepsPosition(spec *route.Spec, types route.Types) bool {
	return route.OutputCapabilities(spec, types).Repeat == route.RepeatByTransaction
}

// IsFinished reports whether the copy with its state in dir is complete.
func IsFinished(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, finishedFile))
	return err == nil
}

// StartExpiry lets the state of a copy expire after KeepFinished.
func StartExpiry(dir string, isComplete bool) error {
	mark := limitedFile
	if isComplete {
		mark = finishedFile
	}

	return os.WriteFile(filepath.Join(dir, mark), nil, 0o600)
}

// CancelExpiry keeps the state of a copy that runs again.
func CancelExpiry(dir string) error {
	return errors.Join(os.RemoveAll(filepath.Join(dir, finishedFile)), os.RemoveAll(filepath.Join(dir, limitedFile)))
}

// WithConsumerID makes the source use the consumer name of earlier copies, since a broker keeps
// messages for that name. The id is stored beside dir, so that it outlives a complete copy.
func WithConsumerID(registry *connectors.Registry, dir string, leaveNothing bool) (*connectors.Registry, error) {
	path := dir + ".consumer"
	id, err := limit.ReadFile(path, limit.SettingsBytes)
	if leaveNothing && errors.Is(err, fs.ErrNotExist) {
		return registry, nil
	}

	if errors.Is(err, fs.ErrNotExist) {
		id, err = createConsumerID(path)
	}

	return registry.WithSources(func(build connectors.NewSource) connectors.NewSource {
		return func(config any, site connectors.Site) (connectors.Source, error) {
			site.Env.ConsumerID = string(id)
			return build(config, site)
		}
	}), err
}

// createConsumerID makes a new id durable before a broker keeps messages for it.
func createConsumerID(path string) ([]byte, error) {
	dir := filepath.Dir(path)
	if err := durable.MkdirAll(dir); err != nil {
		return nil, err
	}

	id := []byte(rand.Text())
	temporary, err := durable.WriteTemp(dir, ".consumer-*", id, 0o600)
	if err != nil {
		return nil, err
	}

	return id, errors.Join(os.Rename(temporary, path), durable.SyncDir(dir))
}

// ForgetCopy removes the position of a copy from its destination, then its local state.
func ForgetCopy(ctx context.Context, dir, id string) error {
	if HasState(dir) {
		if err := ForgetPosition(ctx, dir, id); err != nil {
			return fmt.Errorf("remove the position of a finished copy from its destination: %w", err)
		}
	}

	return os.RemoveAll(dir)
}

// ForgetPosition removes the position of a route from its destination.
func ForgetPosition(ctx context.Context, dir, id string) error {
	ctx, cancel := context.WithTimeout(ctx, ForgetTimeout)
	defer cancel()
	cat, closeState, err := Open(dir)
	if err != nil {
		return err
	}

	defer closeState()
	if err := cat.RemoveCheckpoints(ctx, id); !errors.Is(err, catalog.ErrNotFound) {
		return err
	}

	return nil
}

// ForgetOldCopies removes the state of copies that ended more than KeepFinished ago. If that
// fails, the next copy tries again.
func ForgetOldCopies(ctx context.Context, root string, now time.Time) {
	finished, _ := filepath.Glob(filepath.Join(root, CopiesDir, "*", finishedFile))
	limited, _ := filepath.Glob(filepath.Join(root, CopiesDir, "*", limitedFile))
	for _, mark := range append(finished, limited...) {
		info, err := os.Stat(mark)
		if errors.Is(err, fs.ErrNotExist) || err == nil && now.Sub(info.ModTime()) < KeepFinished {
			continue
		}

		dir := filepath.Dir(mark)
		if idFormatOf(filepath.Base(dir)) <= copyIDFormat {
			_ = ForgetCopy(ctx, dir, filepath.Base(dir))
		}
	}
}
