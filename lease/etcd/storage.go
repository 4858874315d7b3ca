package etcd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
)

// DefaultQuota is the quota of a server without --quota-backend-bytes.
const DefaultQuota = 2 << 30

// ErrNeedsRoot means that a server shows its status only to root, as some versions do.
var ErrNeedsRoot = errors.New("this version of etcd shows its status only to the role root")

// Storage describes the database of one server.
type Storage struct {
	Endpoint string
	// Size counts against the quota. A defragmentation reduces it to InUse.
	Size, InUse int64
	// Quota is 0 if the server doesn't tell it, as before etcd 3.6.
	Quota int64
	// Alarms are those of the whole cluster, such as NOSPACE.
	Alarms []string
	// Err is why the other fields are unknown.
	Err error
}

// Storages asks each endpoint about its database.
func (c *Coordinator) Storages(ctx context.Context) []Storage {
	storages := make([]Storage, len(c.options.Endpoints))
	var group sync.WaitGroup
	for i, m := range c.members {
		group.Go(func() {
			storages[i] = m.readStorage(ctx)
			storages[i].Endpoint = c.options.Endpoints[i]
		})
	}

	group.Wait()
	return storages
}

func (m *member) readStorage(ctx context.Context) Storage {
	status, err := callMember(ctx, m, func(ctx context.Context, m *member) (*clientv3.StatusResponse, error) {
		return m.client.Status(ctx, m.client.Endpoints()[0])
	})
	if errorCode(err) == codes.PermissionDenied {
		return Storage{Err: ErrNeedsRoot}
	}

	if err != nil {
		return Storage{Err: fmt.Errorf("no answer: %w", err)}
	}

	storage := Storage{Size: status.DbSize, InUse: status.DbSizeInUse, Quota: status.DbSizeQuota}

	// The status has the alarms as text. The call that lists them would write to the raft log.
	problems := strings.Join(status.Errors, " ")
	for _, alarm := range []etcdserverpb.AlarmType{etcdserverpb.AlarmType_NOSPACE, etcdserverpb.AlarmType_CORRUPT} {
		if strings.Contains(problems, alarm.String()) {
			storage.Alarms = append(storage.Alarms, alarm.String())
		}
	}

	return storage
}

// History is the range of revisions that etcd still has.
type History struct {
	// Oldest is 1 if etcd was never compacted.
	Oldest, Newest int64
}

// History finds the oldest revision at which key can be read. That needs no right except to read the key,
// which need not exist.
func (c *Coordinator) History(ctx context.Context, key string) (History, error) {
	_, newest, err := c.Get(ctx, key)
	if err != nil {
		return History{}, err
	}

	low, high := int64(1), newest
	for low < high {
		middle := low + (high-low)/2
		_, err := race(ctx, c, read(c.fullKey(key), clientv3.WithRev(middle), clientv3.WithCountOnly()))
		switch {
		case err == nil:
			high = middle
		case errors.Is(err, rpctypes.ErrCompacted):
			low = middle + 1
		default:
			return History{}, c.callError("get", err)
		}
	}

	return History{Oldest: low, Newest: newest}, nil
}
