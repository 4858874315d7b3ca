package redis

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/internal/lib/durable"
)

// DurableSettings make a server keep what it has acknowledged.
var DurableSettings = []struct{ Name, Value string }{{"appendonly", "yes"}, {"appendfsync", "always"}, {"maxmemory-policy", "noeviction"}}

// ReadSettings returns those of DurableSettings and of some others that a server shows, by their names in its
// configuration. It asks the server that has a key. Managed servers have no CONFIG, but INFO shows some of the settings.
func ReadSettings(ctx context.Context, redis rueidis.Client, key string, others ...string) (map[string]string, error) {
	var commands rueidis.Commands // Redis 6 takes one pattern in a command.
	for _, pattern := range append([]string{"append*", "maxmemory-policy"}, others...) {
		commands = append(commands, redis.B().ConfigGet().Parameter(pattern).Build().SetSlot(key))
	}

	settings := map[string]string{}
	for _, result := range redis.DoMulti(ctx, commands...) {
		values, err := result.AsStrMap()
		if isTemporary(result) {
			return nil, err
		}

		maps.Copy(settings, values)
	}

	if settings["appendonly"] != "" && settings["maxmemory-policy"] != "" {
		return settings, nil
	}

	result := redis.Do(ctx, redis.B().Info().Build().SetSlot(key))
	info, err := result.ToString()
	if isTemporary(result) {
		return nil, err
	}

	for line := range strings.Lines(info) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), ":"); {
		case name == "maxmemory_policy":
			settings["maxmemory-policy"] = value
		case name == "aof_enabled" && value == "0":
			settings["appendonly"] = "no"
		case name == "aof_enabled":
			settings["appendonly"] = "yes"
		}
	}

	return settings, nil
}

// isTemporary reports whether a command has failed, but not because the server lacks or forbids it.
func isTemporary(result rueidis.RedisResult) bool {
	switch ErrorCode(result.Error()) {
	case "LOADING", "BUSY", "MASTERDOWN", "CLUSTERDOWN", "NOAUTH", "WRONGPASS":
		return true
	}

	return result.NonRedisError() != nil
}

// FindWeaknesses finds the servers of a session that can lose keys.
func (s *Session) FindWeaknesses(ctx context.Context) (found []durable.Weakness, failure error) {
	nodes := s.Nodes()
	for _, address := range slices.Sorted(maps.Keys(nodes)) {
		settings, err := ReadSettings(ctx, nodes[address], "")
		failure = cmp.Or(failure, err)

		var lacks, commands []string
		host, port, _ := net.SplitHostPort(address)
		for _, want := range DurableSettings {
			if value, isShown := settings[want.Name]; !isShown {
				failure = cmp.Or(failure, fmt.Errorf("%s doesn't show %s with CONFIG GET", address, want.Name))
			} else if value != want.Value {
				lacks = append(lacks, want.Name+" is "+value)
				commands = append(commands, fmt.Sprintf("redis-cli -h %s -p %s config set %s %s", host, port, want.Name, want.Value))
			}
		}

		if lacks != nil {
			found = append(found, durable.Weakness{
				Problem: "the server " + address + " can lose the keys of steps, since " + strings.Join(lacks, ", and "),
				Advice:  "change its configuration file, and run (with your login)", Fix: strings.Join(commands, " && "),
			})
		}
	}

	return found, failure
}
