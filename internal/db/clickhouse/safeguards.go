package clickhouse

import (
	"errors"
	"log/slog"
	"net/url"
	"regexp"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/internal/logging"
)

// Safeguards are settings without which a user's profile could lose rows in silence.
type Safeguards map[string]string

// WaitSetting makes the server answer an asynchronous insert only after it has written the rows.
const WaitSetting = "wait_for_async_insert"

// InsertSafeguards make a successful insert mean that the server has all of its rows.
func InsertSafeguards() Safeguards {
	return Safeguards{
		WaitSetting: "1", "skip_unavailable_shards": "0",
		"input_format_allow_errors_num": "0", "input_format_allow_errors_ratio": "0",
	}
}

// ReadSafeguards make a query see all committed rows, or fail. They leave result_overflow_mode alone: it cuts
// only the end of a sorted page, where the next page begins.
func ReadSafeguards() Safeguards {
	settings := Safeguards{
		"select_sequential_consistency": "1", "fallback_to_stale_replicas_for_distributed_queries": "0", "skip_unavailable_shards": "0",
		"use_query_cache": "0", "limit": "0", "offset": "0", "read_overflow_mode_leaf": "throw",
	}
	for _, limit := range []string{"read", "timeout", "sort", "group_by", "distinct", "set", "join", "transfer"} {
		settings[limit+"_overflow_mode"] = "throw"
	}

	return settings
}

// guard has the safeguards that the server hasn't refused. A nil guard has none.
type guard struct {
	log *slog.Logger

	mu       sync.Mutex
	settings Safeguards
	refused  map[string]bool
}

// Guarded returns a client that adds the safeguards to each request, except for those that the URL sets. If the
// server refuses one, the client warns once and continues without it.
func (c Client) Guarded(settings Safeguards, log *slog.Logger) *Client {
	_, query, _ := strings.Cut(c.Address, "?")
	written, _ := url.ParseQuery(query)

	c.guard = &guard{log: log, settings: Safeguards{}, refused: map[string]bool{}}
	for name, value := range settings {
		if !written.Has(name) {
			c.guard.settings[name] = value
		}
	}

	return &c
}

// addTo sets the safeguards in the parameters of a request, and removes the refused ones.
func (g *guard) addTo(parameters url.Values) {
	if g == nil {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	for name, value := range g.settings {
		if parameters.Set(name, value); g.refused[name] {
			parameters.Del(name)
		}
	}
}

// refusalCodes are UNKNOWN_SETTING, READONLY and SETTING_CONSTRAINT_VIOLATION. The server checks the settings before it runs anything.
var refusalCodes = map[int]bool{115: true, 164: true, 452: true}

// refusedName matches "Cannot modify 'x' setting in readonly mode", "Setting x should not be changed" and "Unknown setting 'x'".
var refusedName = regexp.MustCompile(`(?:modify|[Ss]etting) '?(\w+)`)

// noteRefusal reports whether a request has failed because of a safeguard, which addTo then leaves out.
func (g *guard) noteRefusal(err error, sent url.Values) bool {
	server, ok := errors.AsType[*ServerError](err)
	if g == nil || !ok || !refusalCodes[server.Code] {
		return false
	}

	match := refusedName.FindStringSubmatch(server.Text)
	if match == nil || g.settings[match[1]] == "" || !sent.Has(match[1]) {
		return false
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if name := match[1]; !g.refused[name] {
		g.refused[name] = true
		g.log.Warn("ClickHouse refuses the setting "+name+" = "+g.settings[name]+", so rows may be lost unnoticed (set it in the user's profile, or let the user change it)",
			"error", err, logging.Surprise)
	}

	return true
}
