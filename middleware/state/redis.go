package state

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

var redisPeers connectors.Scoped[redis.Peers]

// redisStore keeps each value in a string: its version, a space and its data.
type redisStore struct {
	link   *redis.Link
	prefix string // of all keys
}

// parseRedis parses redis://host/database/table. Its error doesn't quote the URL, which may
// have a password.
func parseRedis(rawURL, table string) (options rueidis.ClientOption, prefix string, err error) {
	rawURL, table = splitTable(rawURL, table)
	if options, err = redis.ParseURL(rawURL); err != nil {
		return options, "", errors.New("is not the URL of a Redis server (use redis://host:6379/0)")
	}

	return options, "{" + table + "}:", nil // the braces put all keys into one slot
}

func openRedis(ctx context.Context, rawURL string, opt Options) (Store, error) {
	options, prefix, err := parseRedis(rawURL, opt.Table)
	if err != nil {
		return nil, err
	}

	link := redis.NewLink(options, redisPeers.In(opt.Scope), opt.Access, callTimeout)
	session, err := link.Session(ctx)
	if err == nil && session.IsCluster() && strings.HasPrefix(prefix, "{}") {
		err = errors.New("in a cluster, the prefix must not begin with }")
	}

	if err != nil {
		link.Close()
		return nil, fmt.Errorf("open the state in %s: %w", options.InitAddress[0], err)
	}

	return &redisStore{link: link, prefix: prefix}, nil
}

// Load implements Store.
func (s *redisStore) Load(ctx context.Context, keys []string) (map[string]Value, error) {
	out := make(map[string]Value, len(keys))
	if len(keys) == 0 {
		return out, nil
	}

	session, err := s.link.Session(ctx)
	if err != nil {
		return nil, fmt.Errorf("load the state: %w", err)
	}

	names := lists.Map(keys, func(key string) string { return s.prefix + key })
	texts, err := session.Do(ctx, session.B().Mget().Key(names...).Build()).AsStrSlice()
	if err != nil {
		return nil, fmt.Errorf("load the state: %w", err)
	}

	for i, text := range texts {
		if text == "" {
			continue
		}

		number, data, _ := strings.Cut(text, " ")
		version, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("load the state: another program wrote the key %s (delete it)", names[i])
		}

		out[keys[i]] = Value{Data: []byte(data), Version: version}
	}

	return out, nil
}

// saveScript stores all values or none. Its arguments are the time to live, then the loaded
// version and the new text of each key.
var saveScript = rueidis.NewLuaScript(`
for i, key in ipairs(KEYS) do
	local held = redis.call('GET', key)
	if held and string.match(held, '^%d+') ~= ARGV[2*i] then return 0 end
end
for i, key in ipairs(KEYS) do
	redis.call('SET', key, ARGV[2*i+1])
	if ARGV[1] ~= '0' then redis.call('PEXPIRE', key, ARGV[1]) end
end
return 1`)

// Save implements Store.
func (s *redisStore) Save(ctx context.Context, values map[string]Value, ttl time.Duration) error {
	if len(values) == 0 {
		return nil
	}

	session, err := s.link.Session(ctx)
	if err != nil {
		return fmt.Errorf("save the state: %w", err)
	}

	names, args := make([]string, 0, len(values)), make([]string, 0, 1+2*len(values))
	args = append(args, strconv.FormatInt(ttl.Milliseconds(), 10))
	for key, value := range values {
		names = append(names, s.prefix+key)
		args = append(args, strconv.FormatInt(value.Version, 10), strconv.FormatInt(value.Version+1, 10)+" "+string(value.Data))
	}

	switch saved, err := saveScript.Exec(ctx, session, names, args).AsBool(); {
	case err != nil:
		return fmt.Errorf("save the state: %w", err)
	case !saved:
		return ErrConflict
	}

	return nil
}

// Close implements Store.
func (s *redisStore) Close() error {
	s.link.Close()
	return nil
}
