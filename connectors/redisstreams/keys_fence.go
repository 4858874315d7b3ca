package redisstreams

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// A fence is a hash in Redis. Its field uid names the route, and each leg of each partition has a field with the
// token of its writer: the epoch, and a random text. A script writes keys only while the fence has its token.
//
// So a request fails if it arrives after another run has started, or after the fence was flushed or evicted. A writer
// takes the fence with a new token after each failure, because the failed request may still be on its way.
//
// Epochs rise across resets. They can't order the runs of two routes with one name, or runs whose fence is gone. There
// the gate decides: a writer passes it after taking the fence, and before each write.
const fencePrefix = "mqb:fence:"

// takeScript gets the route's uid, the field, the epoch, the token, and whether to replace another route. It
// returns 0, a higher epoch, or otherRoute.
const takeScript = `
local uid = redis.call('HGET', KEYS[1], 'uid')
if uid and uid ~= ARGV[1] then
	if ARGV[5] ~= 'true' then return -1 end
	redis.call('DEL', KEYS[1])
end
local epoch = tonumber(string.match(redis.call('HGET', KEYS[1], ARGV[2]) or '0', '^%d+'))
if epoch > tonumber(ARGV[3]) then return epoch end
redis.call('HSET', KEYS[1], 'uid', ARGV[1], ARGV[2], ARGV[4])
return 0`

const otherRoute = -1

// writeScript gets the field, the token, the TTL, a letter for each key, and their values. It returns written,
// fenceMissing, or 2 for another token.
//
// A replica may lack the token because it lags. So the script reports that only after a write that changes nothing,
// which a replica refuses.
//
// Once a script has written, Redis no longer checks its maxmemory. So it begins with a write that is checked.
const writeScript = `
local token = redis.call('HGET', KEYS[1], ARGV[1])
if not token then
	local uid = redis.call('HGET', KEYS[1], 'uid')
	if uid then redis.call('HSET', KEYS[1], 'uid', uid) else redis.call('DEL', KEYS[1]) end
	return 1
end
if token ~= ARGV[2] then return 2 end
redis.call('HSET', KEYS[1], ARGV[1], token)
for k = 2, #KEYS do
	if string.sub(ARGV[4], k - 1, k - 1) == 'd' then
		redis.call('DEL', KEYS[k])
	elseif ARGV[3] == '0' then
		redis.call('SET', KEYS[k], ARGV[k + 3])
	else
		redis.call('SET', KEYS[k], ARGV[k + 3], 'PX', ARGV[3])
	end
end
return 0`

const written, fenceMissing = 0, 1

// removeScript deletes the fence unless another route has taken it.
const removeScript = `
if redis.call('HGET', KEYS[1], 'uid') == ARGV[1] then redis.call('DEL', KEYS[1]) end
return 0`

// takeFence gives the writer a new token. Only the start of a run may take the fence from another route.
func (w *keyWriter) takeFence(ctx context.Context, isStart bool) error {
	if !isStart {
		if err := w.claim.Gate(); err != nil {
			return err
		}
	}

	epoch := strconv.FormatUint(w.claim.Epoch, 10)
	token := epoch + " " + rand.Text()

	switch result, err := w.eval(ctx, takeScript, []string{w.fenceKey}, w.claim.RouteUID, w.field, epoch, token, strconv.FormatBool(isStart)); {
	case err != nil:
		return err
	case result == otherRoute:
		return fmt.Errorf("route %s: redis: another route with this name has taken %s: %w", w.spec.Name, w.fenceKey, checkpoint.ErrFenced)
	case result > 0:
		return fmt.Errorf("route %s: redis: %w", w.spec.Name, &checkpoint.FencedError{Key: w.fenceKey, Epoch: w.claim.Epoch, Stored: uint64(result)})
	}

	w.token = token

	return nil
}

// eval runs a script that returns a number. It asks for the session each time, so that a writer outlives a failover.
func (w *keyWriter) eval(ctx context.Context, script string, keys []string, args ...string) (int64, error) {
	redis, err := w.connect(ctx)
	if err != nil {
		return 0, err
	}

	ctx, cancel := w.limitRequest(ctx, w.life, redis, 0)
	defer cancel()

	result, err := redis.Do(ctx, redis.B().Eval().Script(script).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build()).AsInt64()
	if err != nil {
		return 0, w.wrapError("write keys", causeOf(ctx, err))
	}

	return result, nil
}

var _ connectors.LeftoverLister = (*keySink)(nil)

// Leftovers implements connectors.LeftoverLister.
func (s *keySink) Leftovers() []connectors.Leftover {
	return []connectors.Leftover{{
		Kind: "fence", Name: s.fenceKey, Place: route.MaskURL(s.config.URL), Advice: "it is a small key; use DEL",
		Remove: func(ctx context.Context, ended connectors.EndedRoute) error {
			w := newKeyWriter(s, connectors.Claim{})
			defer w.Close()

			_, err := w.eval(ctx, removeScript, []string{s.fenceKey}, ended.UID)

			return err
		},
	}}
}
