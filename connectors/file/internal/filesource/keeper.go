package filesource

import (
	"iter"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// A log may get a last line and be deleted while its partition has no run. So the node that lists a route keeps
// its files open, and runs on that node read from these descriptors what they can't find by name.

const (
	// handOverTime is how long the files of a route stay open after its lister has ended. After a change of the
	// route, the next lister takes them over.
	handOverTime = 15 * time.Second
	// attrGrown is the partition attribute with the fileState in which the lister saw a sleeper's file grow. It tells
	// a run on another node, which lacks the descriptor, that there was more to read.
	attrGrown = "grown"
)

// keptRoutes has a *keptRoute for each uid.
var keptRoutes connectors.Scoped[sync.Map]

// keptRoute has the open files of a route.
type keptRoute struct {
	paths  sync.Map // has a *keptPath for each path
	lister atomic.Pointer[Source]
}

// keeper is what a Source needs for Keep.
type keeper struct {
	routes    *sync.Map
	release   func() // nil unless the source is that of a lister
	hasWarned bool
}

var _ idle.Keeper[connectors.Partition] = (*Source)(nil)

// followsLogs reports whether the input waits for more lines in files that others delete.
func (s *Source) followsLogs() bool {
	return !s.IsPipe && !s.isNested && !s.Spec.ExitOnEmpty && !s.Config.IsTyped() && !fileconfig.TakesFiles(s.Config) && s.Config.UnchangedFor == 0
}

// Keep implements idle.Keeper.
func (s *Source) Keep(routeUID string, partitions iter.Seq2[connectors.Partition, string], log *slog.Logger) (unread []connectors.Partition) {
	if !s.followsLogs() {
		return nil
	}

	s.makeRoom()
	route, known, unkept := s.takeOver(routeUID), map[string]bool{}, 0
	for partition, stamp := range partitions {
		path, err := s.FilePath(partition)
		if err != nil {
			continue // its run reports that
		}

		kept, ok := route.paths.Load(path)
		if known[path] = true; !ok {
			kept = &keptPath{path: path}
			route.paths.Store(path, kept)
		}

		state := kept.(*keptPath).review(s, stamp, partition.Attributes[attrGrown])
		if state.lacksRoom {
			unkept++
		}

		if state.grown != "" {
			partition.Attributes = maps.Clone(partition.Attributes)
			partition.Attributes[attrGrown] = state.grown
		}

		if (state.hasUnread || state.grown != "") && (s.glob == "" || s.partitionAt(path) != "") {
			unread = append(unread, partition)
		}
	}

	route.closeExcept(known)
	if unkept > 0 && !s.keeper.hasWarned {
		log.Warn("cannot keep all logs open: mqb uses at most a quarter of its limit of open files for that, and less if other work needs them, so a quiet log that is deleted can lose its last lines "+
			"without a gap (raise the limit with ulimit -n or LimitNOFILE, or move old files out of the path)", "logs", unkept, "limit", openFileLimit())
	}

	s.keeper.hasWarned = unkept > 0
	return unread
}

func (s *Source) takeOver(routeUID string) *keptRoute {
	stored, _ := s.keeper.routes.LoadOrStore(routeUID, &keptRoute{})
	route := stored.(*keptRoute)
	route.lister.Store(s)
	s.keeper.release = func() {
		if route.lister.Load() == s {
			s.keeper.routes.CompareAndDelete(routeUID, route)
			route.closeExcept(nil)
		}
	}

	return route
}

// Close implements connectors.Source.
func (s *Source) Close() error {
	if s.keeper.release != nil {
		time.AfterFunc(handOverTime, s.keeper.release)
	}

	return nil
}

func (r *keptRoute) closeExcept(paths map[string]bool) {
	for path, kept := range r.paths.Range {
		if !paths[path.(string)] {
			r.paths.Delete(path)
			kept.(*keptPath).close()
		}
	}
}

// findKept returns nil unless this node keeps the files of a path for a route.
func (s *Source) findKept(routeUID, path string) *keptPath {
	route, ok := s.keeper.routes.Load(routeUID)
	if !ok {
		return nil
	}

	stored, _ := route.(*keptRoute).paths.Load(path)
	kept, _ := stored.(*keptPath)
	return kept
}
