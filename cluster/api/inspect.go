package api

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/cluster/events"
)

// Events is the answer of GET /v1/events: the recent events of all nodes that answered,
// oldest first.
type Events struct {
	Events []events.Event `json:"events"`
	// Unreachable lists the nodes that did not answer.
	Unreachable []Unreachable `json:"unreachable,omitempty"`
	// Cursor returns only newer events if the next call includes it.
	Cursor string `json:"cursor"`
}

// Unreachable is a node, or the coordinator, that did not answer.
type Unreachable struct {
	Node  string `json:"node"`
	Error string `json:"error"`
}

// listEvents returns the events of this node and, unless local=true, of all other nodes.
func (s *Server) listEvents(r *http.Request) (any, error) {
	q := r.URL.Query()
	cursor, err := parseCursor(q.Get("cursor"))
	if err != nil {
		return nil, err
	}

	local, err := parseBool(q, "local")
	if err != nil {
		return nil, err
	}

	var out Events
	if s.cfg.Events != nil {
		out.Events = s.cfg.Events.After(cursor)
	}

	if local {
		return out, nil
	}

	query := url.Values{"local": {"true"}, "cursor": {q.Get("cursor")}}
	answers, unreachable := askPeers[Events](r.Context(), s, peerTimeout, "/v1/events?"+query.Encode())
	out.Unreachable = unreachable
	for _, a := range answers {
		out.Events = append(out.Events, a.Events...)
	}

	cursor.See(out.Events)
	out.Cursor = formatCursor(cursor)
	slices.SortStableFunc(out.Events, func(a, b events.Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Seq, b.Seq))
	})
	// Several nodes may report the same event. Keep the first report.
	seen := map[string]bool{}
	route := q.Get("route")
	out.Events = slices.DeleteFunc(out.Events, func(e events.Event) bool {
		key := string(e.Kind) + " " + e.Subject
		repeated := e.Subject != "" && seen[key]
		seen[key] = true
		return repeated || route != "" && e.Route != route
	})
	if out.Events == nil {
		out.Events = []events.Event{}
	}

	return out, nil
}

// formatCursor encodes a cursor as a query string: node=instance:number.
func formatCursor(c events.Cursor) string {
	v := url.Values{}
	for node, at := range c {
		v.Set(node, at.Instance+":"+strconv.FormatUint(at.Seq, 10))
	}

	return v.Encode()
}

func parseCursor(text string) (events.Cursor, error) {
	bad := &Error{Message: "invalid cursor: use the one of an earlier answer", Code: CodeUsage}
	v, err := url.ParseQuery(text)
	if err != nil {
		return nil, bad
	}

	c := events.Cursor{}
	for node, at := range v {
		instance, number, ok := strings.Cut(at[0], ":")
		seq, err := strconv.ParseUint(number, 10, 64)
		if !ok || err != nil {
			return nil, bad
		}

		c[node] = events.Position{Instance: instance, Seq: seq}
	}

	return c, nil
}

func parseBool(q url.Values, name string) (bool, error) {
	v := q.Get(name)
	if v == "" {
		return false, nil
	}

	b, err := strconv.ParseBool(v)
	if err != nil {
		return false, &Error{Message: name + " must be true or false", Code: CodeUsage}
	}

	return b, nil
}
