package kafka

import (
	"context"
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

var (
	_ connectors.GroupFollower = (*Config)(nil)
	_ route.RouteChecker       = (*Config)(nil)
	_ route.LetterTaker        = (*Config)(nil)
	_ connectors.GroupMover    = (*txSink)(nil)
)

// FollowsGroups implements connectors.GroupFollower.
func (c *Config) FollowsGroups() bool { return len(c.Groups) > 0 }

func (c *Config) validateGroups(side route.Side) (errs []error) {
	if !c.FollowsGroups() {
		return nil
	}

	if side == route.Input {
		return []error{errors.New("groups: only outputs take them (remove the key)")}
	}

	_, setsHeader := c.Headers.Map()[headerOrigin]
	refuse := route.NewTextRefuser(&errs)
	refuse(!c.Transactions, "groups: a repeated record would have two offsets (set transactions: true)")
	refuse(c.PartitionKey != "", "groups: records must stay in their partitions (remove partition_key)")
	refuse(setsHeader, "groups: they need the header "+headerOrigin+" (remove it from headers)")
	refuse(slices.ContainsFunc(c.Groups, func(name string) bool { return name == "" || name[0] == '^' }), "groups: each must be a name, in which * matches any text")
	return errs
}

// CheckRoute implements route.RouteChecker. Each partition of the target must have the records of one source partition, in order.
func (c *Config) CheckRoute(spec *route.Spec) (problems []*route.ConfigError) {
	problems = slices.Concat(c.checkLikeSource(spec), c.checkFollowSettings(spec), c.checkPartitionBy(spec))
	refuse := func(isWrong bool, why, hint string) {
		if isWrong && c.FollowsGroups() {
			problems = append(problems, &route.ConfigError{Field: "groups", Msg: why, Hint: hint})
		}
	}

	_, isKafka := spec.Input.Config.(*Config)
	if !isKafka || spec.Output.Config != any(c) {
		refuse(true, "they follow only from one kafka input directly to the route's only output", "give the mirror a route of its own")
		return problems
	}

	refuse(!spec.FaithfulCopy, "records must stay in their partitions", "set faithful_copy: true")
	refuse(!c.pairsTopics(spec),
		"each topic of the input needs one topic of its own", "set topic to ${metadata:mqb.src.topic}, with or without a prefix")

	for _, step := range slices.Concat(spec.Input.Middlewares, spec.Output.Middlewares) {
		refuse(step.Capabilities().Packs || step.Capabilities().Shape == route.ShapeHold, "the step "+step.Type+" merges or reorders records", "remove it")
	}

	return problems
}

// groupPattern matches the names that the key groups selects.
func (c *Config) groupPattern() *regexp.Regexp {
	var choices []string
	for _, name := range c.Groups {
		choices = append(choices, strings.ReplaceAll(regexp.QuoteMeta(strings.ToValidUTF8(name, "?")), `\*`, ".*"))
	}

	return regexp.MustCompile(`^(?s:` + strings.Join(choices, "|") + `)$`)
}

// Groups implements connectors.GroupMover.
func (s *txSink) Groups(ctx context.Context, records map[string]checkpoint.Record) (groups []connectors.Group, err error) {
	found := &survey{sink: s.sink, purpose: listing, records: records}
	if err := found.run(ctx, s.config.groupPattern().MatchString); err != nil {
		return nil, err
	}

	for _, group := range found.groups {
		groups = append(groups, group.Group)
	}

	return groups, nil
}

// HandOver implements connectors.GroupMover.
func (s *txSink) HandOver(ctx context.Context, records map[string]checkpoint.Record, name string) (connectors.Group, error) {
	group, err := s.tryHandOver(ctx, records, name)
	if errors.Is(err, errGroupChanged) || kerr.IsRetriable(err) {
		return connectors.Group{Name: name, State: connectors.GroupWaiting, Reason: err.Error()}, nil
	}

	return group, err
}

func (s *txSink) tryHandOver(ctx context.Context, records map[string]checkpoint.Record, name string) (connectors.Group, error) {
	isNamed := func(other string) bool { return other == name }
	result := connectors.Group{Name: name, State: connectors.GroupBlocked, Reason: "the key groups of the output doesn't name it"}
	if !s.config.groupPattern().MatchString(name) {
		return result, nil
	}

	found := &survey{sink: s.sink, purpose: handingOver, records: records}
	if err := found.run(ctx, isNamed); err != nil || len(found.groups) == 0 {
		result.Reason = "it has no offsets in the topics of the route, or is the route's own group"
		return result, err
	}

	group := found.groups[0]
	if group.State != connectors.GroupReady {
		return group.Group, nil
	}

	client, err := s.newCommitClient()
	if err != nil {
		return result, err
	}
	defer client.Close()

	// The check of the logs may have taken minutes.
	before := found.source.offsets[name]
	if err := found.source.confirmCoordinator(ctx, found.source.shared, name); err != nil {
		return result, found.source.wrapError("offsets of group "+name, err)
	}

	if err := found.source.readGroups(ctx, isNamed, true); err != nil {
		return result, err
	}

	if found.source.hasMembers[name] || !reflect.DeepEqual(before, found.source.offsets[name]) {
		return result, errGroupChanged
	}

	if err := found.commit(ctx, client, group); err != nil {
		return result, err
	}

	for _, place := range group.places {
		place.Target = place.translated
	}

	group.sumUp()
	group.State = connectors.GroupMoved
	return group.Group, nil
}

// TakesLetters implements route.LetterTaker.
func (c *Config) TakesLetters(any) *route.ConfigError {
	if !c.FollowsGroups() {
		return nil
	}

	return &route.ConfigError{Field: "groups", Msg: "no groups follow to a dlq", Hint: "remove the key"}
}
