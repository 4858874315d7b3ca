package redisstreams

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
)

// remedies say what an error reply means and what to do about it, by the start of its text.
var remedies = []struct{ prefix, hint string }{
	{"NOAUTH ", "set username and password"},
	{"WRONGPASS ", "check username and password"},
	{"NOPERM ", "give the user this permission"},
	{"WRONGTYPE ", "the key is not a stream: choose another name"},
	{"OOM ", "the server has reached its maxmemory: free some, or set maxlen on a stream, or ttl on keys"},
	{"MISCONF ", "the server can't write to its disk: see its log"},
	{"NOREPLICAS ", "fewer replicas are connected than min-replicas-to-write demands"},
	{"LOADING ", "the route waits until the server has started"},
	{"BUSY ", "the route waits until the script has ended"},
	{"READONLY ", "the route connects again; if this lasts, name the primary in url"},
	{"MASTERDOWN ", "the server is a replica without a primary; the route connects again"},
	{"CLUSTERDOWN ", "the route waits until the cluster serves the stream again"},
	{"TRYAGAIN ", "the stream is moving to another node of the cluster"},
	{"MOVED ", "the stream is on another node of the cluster: mqb must be able to list and reach all nodes"},
	{"CROSSSLOT ", "in a cluster, begin key with a hash tag, such as {users}:${payload:id}"},
	{"NOGROUP ", "the consumer group was deleted while the route ran"},
	{"SELECT is not allowed in cluster mode", "a cluster has only database 0"},
	{"The stream has exhausted the last possible ID", "choose another stream"},
}

// wrapError adds the operation, the class and a hint to an error. Redis doesn't look into an entry, so an
// error is never the fault of a record, except for those that the writer picks out. The route keeps
// retrying, and recovers once the problem is fixed on the server.
func (c *client) wrapError(operation string, err error) error {
	wrapped := fmt.Errorf("route %s: redis: %s: %w", c.spec.Name, operation, err)
	if errors.Is(err, context.Canceled) {
		return wrapped
	}

	return &connectors.Error{Class: connectors.ClassConnection, Err: wrapped, Hint: hintFor(err)}
}

func hintFor(err error) string {
	_, isSentinel := errors.AsType[*dial.SentinelError](err)
	switch code := dial.ErrorCode(err); {
	case isSentinel && (code == "NOAUTH" || code == "WRONGPASS"):
		return "check sentinel_username and sentinel_password"
	case errors.Is(err, dial.ErrReplaced), errors.Is(err, rueidis.ErrClosing):
		return "the route connects again"
	}

	for _, remedy := range remedies {
		if isReply(err, remedy.prefix) {
			return remedy.hint
		}
	}

	return ""
}

// isReply reports whether an error is a reply that starts with prefix. The library removes "ERR ".
func isReply(err error, prefix string) bool {
	reply, ok := errors.AsType[*rueidis.RedisError](err)

	return ok && strings.HasPrefix(reply.Error(), prefix)
}

func isClosedByServer(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.EOF)
}
