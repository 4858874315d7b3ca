package middleware

import (
	"bytes"
	"container/list"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func weakJoinType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "weak_join",
			NewConfig: func() any { return new(WeakJoinConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeHold, Drops: true, Edits: true, Varies: true, Remembers: true, ReadsFields: true}
			},
			Input: true,
		},
		New: func(config any, _ connectors.Site) (connectors.Stage, error) {
			c := config.(*WeakJoinConfig)
			return connectors.StageFunc(func() connectors.Middleware {
				return &weakJoin{config: c, open: map[string]*joinGroup{}, out: message.NewBatch()}
			}), nil
		},
	}
}

// WeakJoinConfig configures weak_join.
type WeakJoinConfig struct {
	GroupBy       string        `yaml:"group_by" required:"true" doc:"The metadata that messages of a group have in common. Messages without it form a group of their own."`
	ExpectedCount int           `yaml:"expected_count" required:"true" min:"0" max:"100000" doc:"Number of messages in a group."`
	Timeout       time.Duration `yaml:"timeout_ms" required:"true" min:"1ms" max:"24h" doc:"Maximum time that a group waits for its messages. With exit_on_empty, the end of the input also ends the wait."`
	BranchBy      string        `yaml:"branch_by" doc:"The metadata that names the field of each message in the result. Without it, the result is a list."`
	Required      []string      `yaml:"required" doc:"With branch_by: the fields that a group needs, instead of expected_count."`
	OnTimeout     string        `yaml:"on_timeout" default:"fire" enum:"fire|discard" doc:"What to do with an incomplete group. fire: pass on the messages that have arrived. discard: skip and count it."`
	Ack           string        `yaml:"ack" default:"on_join" enum:"on_join|on_receive" doc:"With either value, the source keeps the messages until the result is durable."`
}

// Summary implements route.Summarizer.
func (*WeakJoinConfig) Summary() string {
	return "Joins messages that belong together into one: a list of their payloads or, with `branch_by`, an object. Messages of a group must come from the same partition.\n\n" +
		"The position of the route stays before the first message that waits. A crash therefore loses nothing. Messages after that position are read again, and may form incomplete groups. " +
		"A queue must deliver enough messages at once, or groups end only by `timeout_ms`. If the waiting messages take more than 64 MiB, the oldest groups end early."
}

// Validate checks the configuration.
func (c *WeakJoinConfig) Validate(route.Side) []error {
	if len(c.Required) == 0 && c.ExpectedCount == 0 {
		return []error{&route.ConfigError{Field: "expected_count", Msg: "must be at least 1", Hint: "or list the required branches"}}
	}

	if len(c.Required) > 0 && c.BranchBy == "" {
		return []error{&route.ConfigError{Field: "required", Msg: "needs branch_by", Hint: "the metadata that names the branch of a message"}}
	}

	return nil
}

// maxHeldBytes bounds the payloads of all groups of a partition.
const maxHeldBytes = 64 << 20

// weakJoin is a connectors.Holder.
type weakJoin struct {
	config *WeakJoinConfig
	open   map[string]*joinGroup
	order  list.List // of all open groups, oldest first
	bytes  int
	held   int // messages in open groups
	out    *message.Batch
	text   []byte
}

// joinGroup is a group that waits for messages.
type joinGroup struct {
	name     string
	inOrder  *list.Element
	due      time.Time
	before   message.Position // of the first message
	first    *message.Batch   // its metadata and key
	count    int
	members  []joinMember
	branches map[string]bool // of members, with branch_by
	bytes    int
	// ordinal and next are those of the last message.
	ordinal, next int64
}

type joinMember struct {
	branch string
	value  []byte // JSON
}

// Due implements connectors.Holder.
func (m *weakJoin) Due() time.Time {
	if len(m.open) == 0 {
		return time.Time{}
	}

	return m.oldest().due
}

// Held implements connectors.Holder.
func (m *weakJoin) Held() int { return m.held }

// Expire implements connectors.Holder.
func (m *weakJoin) Expire() {
	now := time.Now()
	for _, group := range m.open {
		group.due = now
	}
}

// oldest returns the group that has waited longest. There must be one.
func (m *weakJoin) oldest() *joinGroup { return m.order.Front().Value.(*joinGroup) }

// Process takes all messages and returns the groups that are complete or due.
func (m *weakJoin) Process(_ context.Context, b *message.Batch) error {
	m.out.Clear()
	var limit *message.Position
	if len(m.open) > 0 {
		limit = &m.oldest().before
	}

	now := time.Now()
	for len(m.open) > 0 && !now.Before(m.oldest().due) {
		m.finish(b, m.oldest(), false)
	}

	for i := range b.Len() {
		group := m.add(b, i, now)
		if limit == nil {
			limit = &group.before
		}

		if m.isComplete(group) {
			m.finish(b, group, true)
		}

		for m.bytes > maxHeldBytes {
			m.finish(b, m.oldest(), false)
		}
	}

	// The messages of b count again when their group ends.
	b.Read -= b.Len()
	b.Exchange(m.out)
	if limit != nil && (b.Limit == nil || limit.Compare(*b.Limit) < 0) {
		b.Limit = limit
	}

	if len(m.open) > 0 && m.oldest().before.Compare(b.End) < 0 {
		b.End = m.oldest().before
	}

	growth.Trim(&m.text)
	if m.out.Bytes() > maxSpareBytes {
		m.out = message.NewBatch()
	}

	return nil
}

// add adds message i to its group.
func (m *weakJoin) add(b *message.Batch, i int, now time.Time) *joinGroup {
	name := "default"
	if value, ok := b.Meta(i, m.config.GroupBy); ok {
		name = string(value)
	}

	group := m.open[name]
	if group == nil {
		group = &joinGroup{name: name, due: now.Add(m.config.Timeout), before: b.From, first: message.NewBatch()}
		if i > 0 && b.Positions != nil {
			group.before = b.PositionAfter(i - 1)
		}

		group.first.AppendFrom(b, i)
		group.first.SetPayload(0, nil)
		m.open[name] = group
		group.inOrder = m.order.PushBack(group)
	}

	group.ordinal, group.next = b.Msg(i).Ordinal, b.Msg(i).Next
	group.count++
	m.held++
	member := joinMember{}
	if m.config.BranchBy != "" {
		branch, ok := b.Meta(i, m.config.BranchBy)
		member.branch = string(branch)
		if !ok || group.branches[member.branch] {
			return group // the first message of a branch counts
		}

		if group.branches == nil {
			group.branches = map[string]bool{}
		}

		group.branches[member.branch] = true
	}

	if payload := b.Payload(i); jsontext.Valid(payload) {
		member.value = jsontext.AppendCompact(nil, bytes.TrimSpace(payload))
	} else {
		member.value = jsontext.AppendString(nil, payload)
	}

	group.members = append(group.members, member)
	group.bytes += len(member.value)
	m.bytes += len(member.value)
	return group
}

func (m *weakJoin) isComplete(group *joinGroup) bool {
	if len(m.config.Required) == 0 {
		return len(group.members) >= m.config.ExpectedCount
	}

	return !slices.ContainsFunc(m.config.Required, func(branch string) bool { return !group.branches[branch] })
}

// finish removes a group, and passes it on unless it is discarded.
func (m *weakJoin) finish(b *message.Batch, group *joinGroup, isComplete bool) {
	delete(m.open, group.name)
	m.order.Remove(group.inOrder)
	m.bytes -= group.bytes
	m.held -= group.count
	b.Read += group.count
	if !isComplete && m.config.OnTimeout == "discard" {
		b.Filtered += group.count
		return
	}

	m.out.AppendFrom(group.first, 0)
	at := m.out.Len() - 1
	m.out.Msg(at).Ordinal, m.out.Msg(at).Next = group.ordinal, group.next
	m.out.SetRow(at, message.Row{}) // a group is not the change of its first member
	m.out.PutMeta(at, m.config.GroupBy, []byte(group.name))
	if m.config.BranchBy != "" {
		slices.SortFunc(group.members, func(a, b joinMember) int { return strings.Compare(a.branch, b.branch) })
		branches := lists.Map(group.members, func(member joinMember) string { return member.branch })
		m.out.PutMeta(at, "join_branches", []byte(strings.Join(branches, ",")))
		m.out.PutMeta(at, "join_complete", strconv.AppendBool(nil, isComplete))
	}

	m.text = m.appendResult(m.text[:0], group)
	m.out.SetPayload(at, m.text)
}

func (m *weakJoin) appendResult(dst []byte, group *joinGroup) []byte {
	brackets := "[]"
	if m.config.BranchBy != "" {
		brackets = "{}"
	}

	dst = append(dst, brackets[0])
	for i, member := range group.members {
		if i > 0 {
			dst = append(dst, ',')
		}

		if m.config.BranchBy != "" {
			dst = append(jsontext.AppendString(dst, []byte(member.branch)), ':')
		}

		dst = append(dst, member.value...)
	}

	return append(dst, brackets[1])
}

func (*weakJoin) Close() error { return nil }
