package redisstreams

import (
	"errors"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/route"
)

// keysConfig is the endpoint redis_keys as written in a spec.
type keysConfig struct {
	URL      string         `yaml:"url" names:"address" required:"true" doc:"The server and its database: redis://host:6379/0, or rediss:// for TLS. Commas separate several nodes of a cluster, or several Sentinels. A request may take 10 s, unless you add ?write_timeout=30s."`
	Username string         `yaml:"username" doc:"The user to log in as, instead of the one in url."`
	Password string         `yaml:"password" secret:"true" doc:"The password."`
	TLS      connectors.TLS `yaml:"tls" doc:"TLS settings."`

	MasterSet        string `yaml:"master_set" doc:"The name under which Sentinels monitor the primary, such as mymaster. url then names the Sentinels."`
	SentinelUsername string `yaml:"sentinel_username" doc:"The user of the Sentinels. username and password are for the primary."`
	SentinelPassword string `yaml:"sentinel_password" secret:"true" doc:"The password of the Sentinels."`

	Key        string        `yaml:"key" required:"true" template:"true" doc:"The key of each record, such as user:${payload:id}. A value with a colon makes the record bad, unless you write ${payload:id | raw}. The key of an output has up to 1,024 bytes. In Redis Cluster, it must begin with a hash tag, such as {users}, which puts all keys on one node. A lookup can read any key."`
	TTL        time.Duration `yaml:"ttl" min:"1ms" doc:"Let a key expire this long after its last write, such as 1h. By default, keys stay."`
	Operation  string        `yaml:"operation" doc:"For changes that come through a broker or a file: the metadata that has the operation, such as postgres.operation."`
	OnTruncate string        `yaml:"on_truncate" default:"fail" enum:"fail|ignore" doc:"What a truncate of the source table does. fail: it is a bad record. ignore: the keys stay."`

	key      *route.Template
	isLookup bool
}

var (
	_ route.ChangeApplier      = (*keysConfig)(nil)
	_ route.KeyedOutput        = (*keysConfig)(nil)
	_ connectors.LookupService = (*keysConfig)(nil)
)

// keyRule keeps records away from the fences.
var keyRule = destination.Rule{Separator: ":", MaxBytes: 1024, Reserved: []string{fencePrefix}}

// Summary implements route.Summarizer.
func (*keysConfig) Summary() string {
	return "Stores each payload as the value of a key, and applies the deletes and the changed keys of a database. " +
		"In a `lookup`, it answers with the value of the key, and needs one round trip for a batch. See [Redis keys](../../../guides/brokers.md#redis-keys).\n\n" +
		"An output needs the commands `EVAL`, `SET`, `DEL`, `HGET` and `HSET`, for its keys and for `mqb:fence:*`. A lookup needs `GET`. Both need `PING`."
}

// connection returns the settings that it shares with streams.
func (c *keysConfig) connection() *Config {
	return &Config{
		URL: c.URL, Username: c.Username, Password: c.Password, TLS: c.TLS,
		MasterSet: c.MasterSet, SentinelUsername: c.SentinelUsername, SentinelPassword: c.SentinelPassword,
	}
}

// Validate reports every mistake in the endpoint.
func (c *keysConfig) Validate(route.Side) (errs []error) {
	errs = c.connection().validateConnection("key")

	var err error
	if c.key, err = route.CompileTemplate(c.Key); err != nil {
		return append(errs, &route.ConfigError{Field: "key", Msg: err.Error()})
	}

	route.NewRefuser(&errs)(strings.HasPrefix(c.key.Head(), fencePrefix), "key", "begins with "+fencePrefix+", like the keys of mqb itself", "choose another beginning")

	return errs
}

// Remarks lists accepted settings that have no effect.
func (c *keysConfig) Remarks(route.Side) []string { return c.connection().remarkOnParameters() }

// AnswerLookups implements connectors.LookupService.
func (c *keysConfig) AnswerLookups(int) { c.isLookup = true }

// CheckLookup refuses the settings that are for writing.
func (c *keysConfig) CheckLookup() error {
	if c.TTL > 0 || c.Operation != "" || c.ignoresTruncates() {
		return errors.New("ttl, operation and on_truncate are keys of an output (remove them)")
	}

	return nil
}

func (c *keysConfig) ignoresTruncates() bool { return c.OnTruncate == "ignore" }

// keyParts is empty, but not nil, for a fixed key.
func (c *keysConfig) keyParts() []route.KeyPart {
	if c.key == nil { // the URL lacks a variable, so Validate hasn't run
		return []route.KeyPart{}
	}

	return append([]route.KeyPart{}, route.KeyPartsOf(c.key.Tokens())...)
}

// ChangeTarget implements route.ChangeApplier.
func (c *keysConfig) ChangeTarget() *route.ChangeTarget {
	target := &route.ChangeTarget{Key: c.keyParts(), Operation: c.Operation, NeedsWholeRows: true}
	if !c.ignoresTruncates() {
		target.TruncateHint = "use DELETE instead"
	}

	return target
}

// RecordKey implements route.KeyedOutput.
func (c *keysConfig) RecordKey() *route.RecordKey {
	return &route.RecordKey{Parts: c.keyParts(), Replaces: true, WantsCopiedChanges: true, Why: "a repeated record sets its key again"}
}

// KeysType is the endpoint type redis_keys.
func KeysType() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "redis_keys",
			Title:     "Redis",
			NewConfig: func() any { return new(keysConfig) },
			Outputs:   []route.Example{{YAML: `redis_keys: {url: "redis://h:6379", key: "order:${message:id}"}`}},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{
					Repeat: route.RepeatByKey, Updates: true, Durable: true, Locality: route.Shared,
					Condition: "Redis keeps what it has acknowledged (appendonly yes, appendfsync always and maxmemory-policy noeviction)",
					Why:       "a repeated record sets its key again",
				}
			},
		},
		Manual:   connectors.Manual{Guide: "brokers.md", TestedAgainst: "Redis 7.0, also as a cluster"},
		NewSink:  newKeySink,
		Diagnose: dial.Diagnose,
	}
}
