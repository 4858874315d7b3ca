package redisstreams

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/route"
)

// sizeSettings limit one value. The server closes a connection that sends a larger one.
var sizeSettings = []string{"proto-max-bulk-len", "client-query-buffer-limit"}

// serverSettings has the settings that a server shows, by their names in its configuration.
type serverSettings map[string]string

// readSettings returns the settings of each server that may get entries. A cluster node that is down is
// left out.
func (s *sink) readSettings(ctx context.Context, redis *dial.Session) ([]serverSettings, error) {
	nodes := map[string]rueidis.Client{"": redis}
	if redis.IsCluster() && !s.streams.IsFixed() {
		nodes = redis.Nodes()
	}

	var (
		all     []serverSettings
		failure error
		mu      sync.Mutex
		readers panics.WaitGroup
	)

	for _, node := range nodes {
		readers.Go(func() {
			settings, err := dial.ReadSettings(ctx, node, s.stream, sizeSettings...)

			mu.Lock()
			defer mu.Unlock()

			if failure = cmp.Or(failure, err); err == nil {
				all = append(all, settings)
			}
		})
	}

	readers.Wait()
	if all == nil {
		return nil, s.wrapError("read the server's settings", causeOf(ctx, cmp.Or(failure, rueidis.ErrNoSlot)))
	}

	return all, nil
}

// The range of sizeSettings.
const (
	lowestSizeLimit  = 1 << 20
	unknownSizeLimit = math.MaxInt
)

// maxValueBytes returns the size of the largest value that all servers take.
func maxValueBytes(servers []serverSettings) int {
	limit := unknownSizeLimit
	for _, settings := range servers {
		for _, name := range sizeSettings {
			if n, err := strconv.Atoi(settings[name]); err == nil && n > 0 {
				limit = min(limit, n)
			}
		}
	}

	return limit
}

// checkDurability warns if a server may lose what it has acknowledged. It refuses such a server if the
// route requires a guarantee.
func (s *sink) checkDurability(servers []serverSettings, failsOver bool, log *slog.Logger) error {
	if s.config.AssumeDurable {
		return nil
	}

	isRequired := s.spec.RequiredDelivery != "" && s.spec.RequiredDelivery != route.AtMostOnce
	problem, hint := findDurabilityProblem(servers)
	switch {
	case problem != "" && isRequired:
		return connectors.Permanent(fmt.Errorf("route %s: redis: %s, but required_delivery is %s", s.spec.Name, problem, s.spec.RequiredDelivery), hint)
	case problem != "":
		log.Warn("redis: "+problem+" ("+hint+")", "stream", s.stream)
	case failsOver && isRequired:
		log.Warn("redis: a failover loses the entries that have not reached the new primary (min-replicas-to-write limits that)", "stream", s.stream)
	}

	return nil
}

// findDurabilityProblem returns "" if all servers are known to be durable.
func findDurabilityProblem(servers []serverSettings) (problem, hint string) {
	for _, settings := range servers {
		for _, want := range dial.DurableSettings {
			switch value, isKnown := settings[want.Name]; {
			case !isKnown:
				problem = "the server doesn't show " + want.Name + " with CONFIG GET, so mqb can't tell whether a crash loses entries"
				hint = "if the server syncs each write and evicts no keys, set assume_durable: true"
			case value != want.Value:
				return "the server can lose entries that it acknowledged, since " + want.Name + " is " + value,
					"set appendonly yes, appendfsync always and maxmemory-policy noeviction; if the service is durable in another way, set assume_durable: true"
			}
		}
	}

	return problem, hint
}
