package redisstreams

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors/destination"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/route"
)

// clientOptions returns the settings of url, and the keys that override them.
func (c *Config) clientOptions() (rueidis.ClientOption, error) {
	options, err := dial.ParseURL(c.URL)
	options.Username, options.Password = cmp.Or(c.Username, options.Username), cmp.Or(c.Password, options.Password)

	sentinel := &options.Sentinel
	sentinel.MasterSet = cmp.Or(c.MasterSet, sentinel.MasterSet)
	sentinel.Username, sentinel.Password = cmp.Or(c.SentinelUsername, sentinel.Username), cmp.Or(c.SentinelPassword, sentinel.Password)

	return options, err
}

// validateConnection checks the keys that say how to reach the server. nameKey is the setting that names the data.
func (c *Config) validateConnection(nameKey string) (errs []error) {
	options, err := dial.ParseURL(c.URL)
	if err != nil {
		errs = append(errs, fmt.Errorf("url: not an address such as redis://host:6379/0 (the path is the number of a database; name the %s with the key %[1]s)", nameKey))
	}

	// redis-cli takes a single word as the password. Here it would be a user name, which isn't masked.
	if options.Username != "" && options.Password == "" && c.Password == "" {
		errs = append(errs, errors.New("url: has a user but no password (write redis://:PASSWORD@host, or use the key username for a user without one)"))
	}

	if (c.SentinelUsername != "" || c.SentinelPassword != "") && c.MasterSet == "" && options.Sentinel.MasterSet == "" {
		errs = append(errs, errors.New("master_set: missing, but there is a login for Sentinels"))
	}

	return append(errs, c.TLS.Validate()...)
}

// Validate reports every mistake in the endpoint.
func (c *Config) Validate(side route.Side) (errs []error) {
	errs = c.validateConnection("stream")
	add := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}

	if c.NoGroup && (c.Group != "" || c.SubscriberMode) {
		add(errors.New("no_group: excludes group and subscriber_mode (keep one of them)"))
	}

	add(destination.RefuseTemplate("group", c.Group))
	add(destination.RefuseTemplate("master_set", c.MasterSet))

	if side == route.Input {
		add(c.validateInput())
	} else {
		add(c.validateOutput())
	}

	return errs
}

func (c *Config) validateInput() error {
	if len(c.Headers.Map()) > 0 || c.AssumeDurable || c.MaxDestinations != defaultMaxDestinations {
		return errors.New("headers, max_destinations and assume_durable are keys of an output (remove them)")
	}

	return destination.RefuseTemplate("stream", c.Stream)
}

func (c *Config) validateOutput() error {
	stream, err := destination.Compile("stream", c.Stream, streamRule)
	if err != nil {
		return err
	}

	if stream.IsFixed() && c.MaxDestinations != defaultMaxDestinations {
		return errors.New("max_destinations: needs a template in stream (remove the key)")
	}

	for _, name := range []string{payloadField, idField, route.MessageIDKey} {
		if _, ok := c.Headers.Map()[name]; ok {
			return fmt.Errorf("headers: mqb fills the field %s itself (choose another name)", name)
		}
	}

	_, err = destination.CompileHeaders(c.Headers)

	return err
}

// The defaults in the tags of Config.
const (
	defaultRedeliveryTimeout = time.Minute
	defaultBufferSize        = 128
	defaultBlockTime         = 5 * time.Second
	defaultMaxDestinations   = 1000
)

// Remarks lists accepted settings that have no effect.
func (c *Config) Remarks(side route.Side) (remarks []string) {
	if keys := c.unusedKeys(side); keys != nil {
		remarks = append(remarks, fmt.Sprintf("keys without effect on %s: %s", c.describeMode(side), strings.Join(keys, ", ")))
	}

	return append(remarks, c.remarkOnParameters()...)
}

func (c *Config) remarkOnParameters() (remarks []string) {
	used := []string{"db", "addr", "protocol", "write_timeout", "master_set"}
	if options, _ := c.clientOptions(); options.Sentinel.MasterSet != "" {
		used = append(used, "sentinel_username", "sentinel_password")
	}

	parameters := slices.DeleteFunc(slices.Sorted(maps.Keys(dial.Parameters(c.URL))), func(name string) bool { return slices.Contains(used, name) })
	if len(parameters) > 0 {
		remarks = append(remarks, "parameters of url without effect: "+strings.Join(parameters, ", "))
	}

	return remarks
}

func (c *Config) unusedKeys(side route.Side) (keys []string) {
	isInput := side == route.Input
	hasGroup := isInput && !c.NoGroup && !c.SubscriberMode
	add := func(key string, isGiven, isUsed bool) {
		if isGiven && !isUsed {
			keys = append(keys, key)
		}
	}

	add("group", c.Group != "", hasGroup)
	add("consumer_name", c.ConsumerName != "", false)
	add("subscriber_mode", c.SubscriberMode, isInput)
	add("no_group", c.NoGroup, isInput)
	add("read_from_start", c.ReadFromStart, isInput && !c.SubscriberMode) // no_group does what it says
	add("redelivery_timeout_ms", c.RedeliveryTimeout != defaultRedeliveryTimeout, hasGroup)
	add("internal_buffer_size", c.BufferSize != defaultBufferSize, isInput)
	add("block_ms", c.BlockTime != defaultBlockTime, isInput)
	add("maxlen", c.MaxLen > 0, !isInput)
	add("approx_trim", !c.ApproxTrim, !isInput && c.MaxLen > 0)

	return keys
}

func (c *Config) describeMode(side route.Side) string {
	switch {
	case side != route.Input && c.MaxLen == 0 && !c.ApproxTrim:
		return "an output without maxlen"
	case side != route.Input:
		return "an output"
	case c.SubscriberMode:
		return "an input with subscriber_mode"
	case c.NoGroup:
		return "an input with no_group"
	}

	return "an input"
}
