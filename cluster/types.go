package cluster

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// Nodes of one cluster may have different types, for example while a program with a new plugin
// replaces them one by one. A node gets no partitions of a route whose types it lacks.

// middlewarePrefix tells middlewares from endpoints in lease.Node.Types.
const middlewarePrefix = "middleware:"

// typeNames returns the value of lease.Node.Types.
func typeNames(types route.Types) []string {
	return slices.Concat(types.EndpointNames(), lists.Map(types.MiddlewareNames(), func(name string) string { return middlewarePrefix + name }))
}

// missingTypes returns the names that are not in has.
func missingTypes(names, has []string) []string {
	if slices.Equal(names, has) {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(has, name) })
}

// fewerTypes hides some types.
type fewerTypes struct {
	route.Types
	hidden []string
}

func (t fewerTypes) Endpoint(name string) (route.EndpointType, bool) {
	if slices.Contains(t.hidden, name) {
		return route.EndpointType{}, false
	}

	return t.Types.Endpoint(name)
}

func (t fewerTypes) Middleware(name string) (route.MiddlewareType, bool) {
	if slices.Contains(t.hidden, middlewarePrefix+name) {
		return route.MiddlewareType{}, false
	}

	return t.Types.Middleware(name)
}

// lacksType reports whether decoding failed because a type is unknown.
func lacksType(err error) bool {
	problems, _ := errors.AsType[route.Errors](err)
	return slices.ContainsFunc(problems, (*route.ConfigError).IsUnknownType)
}

// typeQuestion asks whether a revision of a route uses any of some types.
type typeQuestion struct {
	route, types string
	revision     int64
}

// needsAny reports whether a route uses one of the types. Only the decoder knows all places where a
// type can appear, so the route is decoded without them. The answer is cached.
func (s *scheduler) needsAny(name string, types []string) bool {
	row := s.tables.routes.rows[name]
	question := typeQuestion{name, strings.Join(types, " "), row.ModRevision}
	needs, ok := s.typeAnswers[question]
	if !ok && s.specs.decodeRoute(name, row).err == nil {
		_, err := route.DecodeRoute(name, row.value.Spec, fewerTypes{s.cfg.Registry, types})
		needs = lacksType(err)
		s.typeAnswers[question] = needs
	}

	return needs
}

// findUnableNodes returns the nodes that lack a type of a route.
func (s *scheduler) findUnableNodes(name string) (unable []string) {
	for node, missing := range s.missingTypes {
		if s.needsAny(name, missing) {
			unable = append(unable, node)
		}
	}

	return unable
}

// compareTypes finds the types of this node that others lack. It reports whether an active node
// has more types than this one.
func (s *scheduler) compareTypes() (hasSuperior bool) {
	maps.DeleteFunc(s.typeAnswers, func(q typeQuestion, _ bool) bool { return s.tables.routes.rows[q.route].ModRevision != q.revision })
	s.missingTypes = map[string][]string{}
	for name, node := range s.tables.nodes.rows {
		theirs := node.value.Types
		if missing := missingTypes(s.types, theirs); len(missing) == 0 {
			hasSuperior = hasSuperior || len(theirs) > len(s.types) && !s.tables.isDraining(name)
		} else if len(theirs) > 0 { // older releases don't name their types
			s.missingTypes[name] = missing
		}
	}

	return hasSuperior
}

// hasUnknownTypes reports whether a route has a type that this node lacks. As the leader, it could
// not list the partitions of that route.
func (s *scheduler) hasUnknownTypes() bool {
	s.tables.routes.update()
	for name, row := range s.tables.routes.rows {
		if lacksType(s.specs.decodeRoute(name, row).err) {
			return true
		}
	}

	return false
}
