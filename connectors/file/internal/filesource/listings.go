package filesource

import (
	"errors"
	"os"
	"sync"
	"time"
)

// After a listing, the next one waits for listingRest times as long as that took, but at most for maxListingRest.
const (
	listingRest    = 50
	maxListingRest = time.Second
)

const maxQueues = 1024

// listings find the rotated files of logs. That takes a listing of the whole directory. If each of its
// files listed it, the cost would grow with the square of their number, so callers share listings.
//
// A caller only gets a listing that began after its call, so it never misses a rotation.
type listings struct {
	// readNames replaces readDirectory in tests.
	readNames func(dir string) ([]string, error)
	maxRest   time.Duration

	mu          sync.Mutex
	directories map[string]*listingQueue
}

// listingQueue has the listings of one directory.
type listingQueue struct {
	next *listing // has not begun; guarded by listings.mu

	turn      chan struct{} // holds a token during a listing and the rest before it
	restUntil time.Time
}

type listing struct {
	done    chan struct{}
	names   []string
	rotated map[string][]rotatedName // by the name of their log
	err     error
}

// listDirectory returns a listing of dir, which is empty if dir doesn't exist. Callers must not change it.
func (r *listings) listDirectory(dir string) (*listing, error) {
	queue, shared, isFirst := r.join(dir)
	if isFirst {
		r.list(dir, queue, shared)
	}

	<-shared.done
	return shared, shared.err
}

// join returns the next listing of dir. Its first caller must run it.
func (r *listings) join(dir string) (queue *listingQueue, next *listing, isFirst bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if queue = r.directories[dir]; queue == nil {
		if r.directories == nil {
			r.directories = map[string]*listingQueue{}
		}

		queue = &listingQueue{turn: make(chan struct{}, 1)}
		r.directories[dir] = queue
	}

	if isFirst = queue.next == nil; isFirst {
		queue.next = &listing{done: make(chan struct{})}
	}

	return queue, queue.next, isFirst
}

func (r *listings) list(dir string, queue *listingQueue, result *listing) {
	defer close(result.done)
	queue.turn <- struct{}{}
	defer func() { <-queue.turn }()

	time.Sleep(time.Until(queue.restUntil))
	r.mu.Lock()
	queue.next = nil
	r.mu.Unlock()

	readNames, began := r.readNames, time.Now()
	if readNames == nil {
		readNames = readDirectory
	}

	if result.names, result.err = readNames(dir); isMissing(result.err) {
		result.err = nil
	}

	result.rotated = map[string][]rotatedName{}
	for _, file := range result.names {
		for _, name := range parseRotated(file) {
			result.rotated[name.log()] = append(result.rotated[name.log()], name)
		}
	}

	queue.restUntil = time.Now().Add(min(listingRest*time.Since(began), r.maxRest))
	r.forgetOthers(dir, queue)
}

// forgetOthers limits the queues, since a pattern may meet a new directory each hour. Those that are in use finish their listings.
func (r *listings) forgetOthers(dir string, queue *listingQueue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.directories) > maxQueues {
		r.directories = map[string]*listingQueue{dir: queue}
	}
}

// readDirectory is cheaper than os.ReadDir, which sorts.
func readDirectory(dir string) ([]string, error) {
	opened, err := os.Open(dir) // #nosec G304 -- the files in it are opened through the access rules
	if err != nil {
		return nil, err
	}

	names, err := opened.Readdirnames(0)
	return names, errors.Join(err, opened.Close())
}
