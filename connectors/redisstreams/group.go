package redisstreams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

var errNoGroup = errors.New("the consumer group does not exist")

func (s *source) group() string { return cmp.Or(s.config.Group, "mq-bridge-"+s.stream) }

func (s *source) identityPrefix() string { return "redis:" + s.stream + "/" + s.group() + "@" }

// Identify implements connectors.Source. It creates the group at the first claim. The identity ends with
// the entry up to which the group has acknowledged everything, so that Open can restore a deleted group.
func (s *source) Identify(ctx context.Context, _ connectors.Partition, recorded string) (string, error) {
	// A new group would skip the entries that wait in the former default group.
	if former := "mqb-" + s.stream; s.config.Group == "" && recorded == "redis:"+s.stream+"/"+former {
		return "", connectors.Permanent(fmt.Errorf("redis: the default group is now %s, but this route has read with %s", s.group(), former), "set group: "+former)
	}

	redis, err := s.connect(ctx)
	if err != nil {
		return "", err
	}

	floor, err := s.findAckFloor(ctx, redis)
	if errors.Is(err, errNoGroup) {
		if strings.HasPrefix(recorded, s.identityPrefix()) {
			return recorded, nil
		}

		start := "$"
		if s.config.ReadFromStart {
			start = firstID
		}

		if err := s.createGroup(ctx, redis, start); err != nil {
			return "", err
		}

		floor, err = s.findAckFloor(ctx, redis)
	}

	if err != nil {
		return "", s.wrapError("find group "+s.group(), err)
	}

	return s.identityPrefix() + floor, nil
}

// restoreGroup creates a deleted group again, where it was at the last claim.
func (s *source) restoreGroup(ctx context.Context, redis *dial.Session, claim connectors.Claim) error {
	if _, err := s.findGroup(ctx, redis); !errors.Is(err, errNoGroup) {
		return nil // The first read reports other errors.
	}

	if err := delivery.CheckReplay(claim.Spec, "redis: group "+s.group()+" of stream "+s.stream); err != nil {
		return err
	}

	// If that entry is gone, this may be a new stream with lower ids.
	start := strings.TrimPrefix(claim.Record.Source, s.identityPrefix())
	start, err := s.findNewest(ctx, redis, start, start)
	if err != nil {
		return s.wrapError("read stream "+s.stream, err)
	}

	// Warn first: if the answer is lost, the next run finds a group and notices nothing.
	claim.Log.Warn("redis: the consumer group was deleted and is created again: entries may be repeated, and unread ones are lost if the stream was deleted too", logging.Loss,
		"stream", s.stream, "group", s.group(), "resume_after", start)
	return s.createGroup(ctx, redis, start)
}

func (s *source) createGroup(ctx context.Context, redis *dial.Session, after string) error {
	err := redis.Do(ctx, redis.B().XgroupCreate().Key(s.stream).Group(s.group()).Id(after).Mkstream().Build()).Error()
	if err != nil && !rueidis.IsRedisBusyGroup(err) {
		return s.wrapError("create group "+s.group(), err)
	}

	return nil
}

// findAckFloor returns the entry up to which the group has acknowledged everything.
func (s *source) findAckFloor(ctx context.Context, redis *dial.Session) (string, error) {
	group, err := s.findGroup(ctx, redis)
	if err != nil {
		return "", err
	}

	// Ask in this order, or an entry that is delivered in between would count as acknowledged.
	pending, err := redis.Do(ctx, redis.B().Xpending().Key(s.stream).Group(s.group()).Build()).ToArray()
	if err != nil || len(pending) < 2 || pending[1].IsNil() {
		return group.lastDelivered, err
	}

	oldest, _ := pending[1].ToString()
	return s.findNewest(ctx, redis, "-", "("+oldest)
}

type groupState struct {
	lastDelivered string
	backlog       int64 // unacknowledged entries, or -1
}

func (s *source) findGroup(ctx context.Context, redis *dial.Session) (state groupState, err error) {
	groups, err := redis.Do(ctx, redis.B().XinfoGroups().Key(s.stream).Build()).ToArray()
	if err != nil && !strings.Contains(err.Error(), "no such key") {
		return state, err
	}

	for _, group := range groups {
		fields, err := group.AsMap()
		if err != nil {
			return state, err
		}

		name, last, held, lag := fields["name"], fields["last-delivered-id"], fields["pending"], fields["lag"]
		if text, _ := name.ToString(); text != s.group() {
			continue
		}

		state.backlog = -1 // servers before 7.0, and after a deletion in the middle
		if unread, err := lag.AsInt64(); err == nil {
			pending, _ := held.AsInt64()
			state.backlog = pending + unread
		}

		state.lastDelivered, err = last.ToString()
		return state, err
	}

	return state, errNoGroup
}
