package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/security/access"
)

// The driver takes each parameter that it doesn't know for a setting of the server. This file has those that libpq
// uses itself.

// fixedParameters has the values that describe what mqb does anyway. All other values are refused.
var fixedParameters = map[string][]string{
	"gssencmode": {"disable", "prefer"}, "gssdelegation": {"0"}, "gsslib": nil,
	"sslcompression": {"0"}, "sslcertmode": {"allow"}, "ssl_min_protocol_version": {"TLSv1.2"}, "ssl_max_protocol_version": {"TLSv1.3"},
	"sslcrl": nil, "sslcrldir": nil, "sslkeylogfile": nil, "requiressl": nil, "requirepeer": nil,
	"load_balance_hosts": {"disable"},
	"scram_client_key":   nil, "scram_server_key": nil, "oauth_issuer": nil, "oauth_client_id": nil, "oauth_client_secret": nil, "oauth_scope": nil,
}

// takeParameter removes a parameter, so that the server doesn't get it.
func takeParameter(cfg *pgx.ConnConfig, name string) string {
	defer delete(cfg.RuntimeParams, name)
	return cfg.RuntimeParams[name]
}

// CheckParameters refuses those that mqb can't honour. Unlike Parse, it reads no file.
func CheckParameters(rawURL string) error {
	_, rawQuery, _ := strings.Cut(rawURL, "?")
	query, _ := url.ParseQuery(rawQuery)
	return checkFixedParameters(query.Get)
}

func checkFixedParameters(lookUp func(name string) string) error {
	for _, name := range slices.Sorted(maps.Keys(fixedParameters)) {
		switch value, allowed := lookUp(name), fixedParameters[name]; {
		case value == "" || slices.Contains(allowed, value):
		case allowed == nil:
			return fmt.Errorf("the parameter %s is not supported (remove it from the URL)", name)
		default:
			return fmt.Errorf("this value of the parameter %s is not supported (use %s)", name, strings.Join(allowed, " or "))
		}
	}

	return nil
}

// takeClientParameters applies the parameters of libpq, and sets up the dialer. Its errors show no value.
func takeClientParameters(cfg *pgx.ConnConfig, rules *access.Rules) error {
	if err := checkFixedParameters(func(name string) string { return takeParameter(cfg, name) }); err != nil {
		return err
	}

	if name := takeParameter(cfg, "fallback_application_name"); name != "" {
		cfg.RuntimeParams["application_name"] = cmp.Or(cfg.RuntimeParams["application_name"], name)
	}

	if err := takeHostAddress(cfg); err != nil {
		return err
	}

	return takeSocketOptions(cfg, rules)
}

// takeHostAddress connects to hostaddr. The host remains the name for certificates and password files.
func takeHostAddress(cfg *pgx.ConnConfig) error {
	address := takeParameter(cfg, "hostaddr")
	if address == "" {
		return nil
	}

	hasOtherHost := slices.ContainsFunc(cfg.Fallbacks, func(other *pgconn.FallbackConfig) bool { return other.Host != cfg.Host })
	if _, err := netip.ParseAddr(address); err != nil || hasOtherHost || strings.HasPrefix(cfg.Host, "/") {
		return errors.New("the parameter hostaddr must be one IP address, in a URL with one host name")
	}

	cfg.LookupFunc = func(context.Context, string) ([]string, error) { return []string{address}, nil }
	return nil
}

func takeSocketOptions(cfg *pgx.ConnConfig, rules *access.Rules) error {
	numbers := map[string]int{"keepalives": 1, "keepalives_idle": 10, "keepalives_interval": 5, "keepalives_count": 3}
	for name := range numbers {
		if value := takeParameter(cfg, name); value != "" {
			number, err := strconv.ParseUint(value, 10, 15)
			if err != nil {
				return fmt.Errorf("the parameter %s must be a number from 0 to 32767", name)
			}

			numbers[name] = cmp.Or(int(number), -1) // the system's default is 0 for libpq, and negative for Go
		}
	}

	dialer := access.Dialer{Rules: rules, Dialer: net.Dialer{KeepAlive: -1, KeepAliveConfig: net.KeepAliveConfig{
		Enable: numbers["keepalives"] > 0, Count: numbers["keepalives_count"],
		Idle: time.Duration(numbers["keepalives_idle"]) * time.Second, Interval: time.Duration(numbers["keepalives_interval"]) * time.Second,
	}}}

	// The server has a setting of the same name, so both ends get this one.
	userTimeout, _ := strconv.Atoi(cfg.RuntimeParams["tcp_user_timeout"])
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, address)
		if socket, ok := conn.(*net.TCPConn); ok && userTimeout > 0 {
			if err := setUserTimeout(socket, userTimeout); err != nil {
				return nil, errors.Join(fmt.Errorf("set tcp_user_timeout: %w", err), conn.Close())
			}
		}

		return conn, err
	}

	return nil
}
