package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/route"
)

const secret = "hunter2-a9f3"

func TestNoPasswordGoesInTheClearAndTLSIsNotLeftOutSilently(t *testing.T) {
	for _, c := range []struct {
		name, want string
		set        func(*Config)
	}{
		{"required, but in the clear", "tls", func(c *Config) {
			c.TLS.Required = true
			c.ConsumerOptions = [][2]string{{"security.protocol", "plaintext"}}
		}},
		{"authority named, but in the clear", "tls", func(c *Config) {
			c.TLS.CAFile = "ca.pem"
			c.Username, c.Password = "u", secret
			c.ConsumerOptions = [][2]string{{"security.protocol", "sasl_plaintext"}}
		}},
		{"password without TLS and login", "username", func(c *Config) {
			c.Username, c.Password = "u", secret
			c.ConsumerOptions = [][2]string{{"security.protocol", "ssl"}}
		}},
		{"password without user", "username", func(c *Config) { c.Password = secret }},
		{"user without password", "username", func(c *Config) { c.Username = "u" }},
		{"unknown protocol", "security.protocol", func(c *Config) { c.ConsumerOptions = [][2]string{{"security.protocol", secret}} }},
		{"unknown mechanism", "GSSAPI", func(c *Config) {
			c.Username, c.Password = "u", secret
			c.ConsumerOptions = [][2]string{{"sasl.mechanism", "GSSAPI"}}
		}},
		{"two passwords", "sasl.password", func(c *Config) {
			c.Username, c.Password = "u", "x"
			c.ConsumerOptions = [][2]string{{"sasl.password", secret}}
		}},
		{"key without certificate", "cert_file", func(c *Config) { c.TLS.KeyFile = "key.pem" }},
		{"password in the URL", "credentials", func(c *Config) { c.URL = "u:" + secret + "@a:1" }},
	} {
		cfg := &Config{URL: "a:1", Topic: "t"}
		c.set(cfg)
		errs := fmt.Sprint(cfg.Validate(route.Input))
		if !strings.Contains(errs, c.want) || (strings.Contains(errs, secret) && c.name != "unknown protocol") {
			t.Errorf("%s: %s", c.name, errs)
		}
	}

	c := &Config{URL: "a:1", Topic: "t", Username: "u", Password: secret}
	if s, _ := c.settings(route.Input); !s.dial.Encrypted() {
		t.Error("a user alone does not turn TLS on")
	}
}
