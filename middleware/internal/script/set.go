package script

import (
	"cmp"
	"errors"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"
)

// set keeps its members in the order in which they were added.
type set struct{ members *dict }

func (s *set) Type() string               { return "set" }
func (s *set) Len() int                   { return s.members.Len() }
func (s *set) Truth() starlark.Bool       { return s.members.Truth() }
func (s *set) Hash() (uint32, error)      { return 0, errors.ErrUnsupported }
func (s *set) Freeze()                    { s.members.Freeze() }
func (s *set) Iterate() starlark.Iterator { return s.members.Iterate() }

func (s *set) String() string {
	list := starlark.NewList(nil)
	for member := range starlark.Elements(s) {
		_ = list.Append(member)
	}

	return "set(" + list.String() + ")"
}

func (m *meter) newSet() *set { return &set{members: &dict{meter: m}} }

func (m *meter) addAll(s *set, from starlark.Value) error {
	items, err := m.items(from)
	for i := 0; i < len(items) && err == nil; i++ {
		err = s.members.SetKey(items[i], starlark.None)
	}

	return err
}

func (m *meter) combineSets(op syntax.Token, x, y *set) (starlark.Value, error) {
	result := m.newSet()
	switch op {
	case syntax.PIPE:
		return result, cmp.Or(m.addAll(result, x), m.addAll(result, y))
	case syntax.AMP, syntax.MINUS:
		return result, x.members.each(func(member, _ starlark.Value) error {
			isShared, err := m.contains(y, member)
			if err != nil || isShared != (op == syntax.AMP) {
				return cmp.Or(err, m.work(1))
			}

			return result.members.SetKey(member, starlark.None)
		})
	}

	return nil, wrongOperands(op, x, y)
}
