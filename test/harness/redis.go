package harness

import (
	"strconv"
	"testing"

	"github.com/redis/rueidis"
)

// RedisServer is a Redis server that syncs each write to its disk.
type RedisServer struct{ *Server }

var redisKind = ServerKind{
	Name: "redis",
	Install: func(t testing.TB) string {
		Install(t, "redis-server")
		return "redis-server"
	},
	Command: func(program string, s *Server) Spec {
		return Spec{Path: program, Args: []string{"--port", strconv.Itoa(s.Port), "--bind", "127.0.0.1", "--dir", s.Dir,
			"--save", "", "--appendonly", "yes", "--appendfsync", "always"}}
	},
}

// Redis returns the server that the tests of this binary share. Use StartRedis to kill or freeze one.
func Redis(t testing.TB) *RedisServer { return &RedisServer{redisKind.Shared(t)} }

// StartRedis starts a server that ends with the test. It gets args on its command line.
func StartRedis(t testing.TB, args ...string) *RedisServer {
	return &RedisServer{redisKind.Start(t, args...)}
}

// URL returns redis://host:port.
func (s *RedisServer) URL() string { return "redis://" + s.Addr }

// Client returns a client that ends with the test.
func (s *RedisServer) Client(t testing.TB) rueidis.Client {
	t.Helper()
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}, DisableCache: true, ForceSingleClient: true})
	if err != nil {
		t.Fatalf("harness: connect to redis: %v", err)
	}

	t.Cleanup(client.Close)
	return client
}
