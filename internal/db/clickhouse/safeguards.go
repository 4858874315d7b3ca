package clickhouse

import (
	"errors"
	"log/slog"
	"maps"
	"net/url"
	"regexp"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

// Safeguards are settings without which a user's profile could lose rows in silence.
type Safeguards map[string]string

// WaitSetting makes the server answer an asynchronous insert only after it has written the rows.
const WaitSetting = "wait_for_async_insert"

// InsertSafeguards make a successful insert mean that the server has all of its rows.
func InsertSafeguards() Safeguards {
	return Safeguards{WaitSetting: "1", "input_format_allow_errors_num": "0", "input_format_allow_errors_ratio": "0"}
}

// ReadSafeguards make a query see all committed rows, or fail. Inserts don't get them, since a
// materialized view that reads a lagging replica would then fail the insert.
func ReadSafeguards() Safeguards {
	return Safeguards{"select_sequential_consistency": "1", "fallback_to_stale_replicas_for_distributed_queries": "0", "use_query_cache": "0"}
}

// commonSafeguards make any statement run to its end, or fail. They leave result_overflow_mode alone: it cuts
// only between blocks, so it spares a short answer, and a sorted page ends where the next one begins.
func commonSafeguards() Safeguards {
	settings := Safeguards{"skip_unavailable_shards": "0", "limit": "0", "offset": "0", "read_overflow_mode_leaf": "throw"}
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

// Guarded returns a client that adds the common safeguards and the further ones to each request, except for
// those that the URL sets. If the server refuses one, the client warns once and continues without it.
func (c Client) Guarded(log *slog.Logger, further ...Safeguards) *Client {
	settings := commonSafeguards()
	for _, group := range further {
		maps.Copy(settings, group)
	}

	_, query, _ := strings.Cut(c.Address, "?")
	written, _ := url.ParseQuery(query)
	maps.DeleteFunc(settings, func(name, _ string) bool { return written.Has(name) })

	c.guard = &guard{log: log, settings: settings, refused: map[string]bool{}}
	return &c
}

// Unguarded returns a client without safeguards, for queries that the user has written.
func (c Client) Unguarded() *Client {
	c.guard = nil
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

const (
	codeUnknownSetting    = 115
	codeReadOnly          = 164
	codeSettingConstraint = 452
)

// refusalCodes allow another attempt, since the server checks the settings before it runs anything.
var refusalCodes = map[int]bool{codeUnknownSetting: true, codeReadOnly: true, codeSettingConstraint: true}

// refusedName matches "Cannot modify 'x' setting in readonly mode", "Setting x should not be changed" and "Unknown setting 'x'".
var refusedName = regexp.MustCompile(`(?:modify|[Ss]etting) '?(\w+)`)

// refusedSetting returns the name of the sent setting that has made a request fail, or "".
func refusedSetting(err error, sent url.Values) string {
	server, ok := errors.AsType[*ServerError](err)
	if !ok || !refusalCodes[server.Code] {
		return ""
	}

	if match := refusedName.FindStringSubmatch(server.Text); match != nil && sent.Has(match[1]) {
		return match[1]
	}

	return ""
}

// noteRefusal reports whether a request has failed because of a safeguard, which addTo then leaves out.
func (g *guard) noteRefusal(err error, sent url.Values) bool {
	name := refusedSetting(err, sent)
	if g == nil || g.settings[name] == "" {
		return false
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.refused[name] {
		g.refused[name] = true
		g.log.Warn("ClickHouse refuses the setting "+name+" = "+g.settings[name]+", so rows may be lost unnoticed (set it in the user's profile, or "+permissionFor(err)+")",
			"error", err, logging.Surprise)
	}

	return true
}
