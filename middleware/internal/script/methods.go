package script

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.starlark.net/starlark"
)

// methods has the methods by their name and the type of their value.
var methods = map[string]map[string]function{}

func init() {
	texts := map[string]function{}
	for _, name := range starlark.String("").AttrNames() {
		texts[name] = textMethod(name)
	}

	library := libraryFunctions() // it knows that the capitals of ß are SS
	texts["format"], texts["lower"], texts["upper"] = formatText, library["lower"], library["upper"]

	for kind, table := range map[string]map[string]function{
		"string":  texts,
		"date":    dateMethods(),
		"message": {"copy": copyMessage},
		"list": {
			"append": listMethod("append"), "clear": listMethod("clear"), "insert": listMethod("insert"), "pop": listMethod("pop"),
			"copy": newList, "extend": ofTwo(extendList), "index": ofTwo(indexInList), "remove": ofTwo(removeFromList), "sort": sortList,
		},
		"dict": {
			"copy": newDict, "get": getField, "pop": popField, "setdefault": setDefault, "update": updateDict,
			"items":  listOfDict(func(key, value starlark.Value) starlark.Value { return starlark.Tuple{key, value} }),
			"keys":   newList,
			"values": listOfDict(func(_, value starlark.Value) starlark.Value { return value }),
		},
		"set": {
			"add": ofTwo(func(_ *meter, s *set, v starlark.Value) (starlark.Value, error) {
				return starlark.None, s.members.SetKey(v, starlark.None)
			}),
			"update": ofTwo(func(m *meter, s *set, v starlark.Value) (starlark.Value, error) { return starlark.None, m.addAll(s, v) }),
			"discard": ofTwo(func(m *meter, s *set, v starlark.Value) (starlark.Value, error) {
				return popField(m, starlark.Tuple{s.members, v, starlark.None}, nil)
			}),
		},
	} {
		for name, f := range table {
			if methods[name] == nil {
				methods[name] = map[string]function{}
			}

			methods[name][kind] = f
		}
	}
}

// method returns the function that calls a method of its first argument.
func method(name string) function {
	byType := methods[name]

	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		f := byType[args[0].Type()]
		if f == nil {
			return nil, withConversion(fmt.Errorf("%s has no method %s", args[0].Type(), name), args[0], args[0])
		}

		result, err := f(m, args, kwargs)
		if err != nil {
			return nil, inFunction(name, err)
		}

		return result, nil
	}
}

func ofTwo[T starlark.Value](f func(*meter, T, starlark.Value) (starlark.Value, error)) function {
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		if err := checkArguments(args, kwargs, 2, 2); err != nil {
			return nil, err
		}

		return f(m, args[0].(T), args[1])
	}
}

// callLibrary calls a method that the library has.
func (m *meter) callLibrary(name string, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	bound, _ := args[0].(starlark.HasAttrs).Attr(name)
	return bound.(*starlark.Builtin).CallInternal(&m.thread, args[1:], kwargs)
}

func textMethod(name string) function {
	// The others return a number, a truth or a part of their text, which shares its bytes.
	allocates := slices.Contains([]string{"capitalize", "join", "partition", "replace", "rpartition", "rsplit", "split", "splitlines", "title"}, name)
	readsAll := name != "startswith" && name != "endswith"

	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (result starlark.Value, err error) {
		text := string(args[0].(starlark.String))
		if name == "join" && len(args) == 2 {
			items, err := m.items(args[1])
			if err != nil {
				return nil, err
			}

			args[1] = starlark.Tuple(items)
		}

		if readsAll {
			err = m.work(len(text) / bytesPerStep)
		}

		if err == nil && allocates {
			err = m.reserve(estimateText(name, text, args[1:]))
		}

		if err != nil {
			return nil, err
		}

		if result, err = m.callLibrary(name, args, kwargs); err != nil || !allocates {
			return result, err
		}

		return m.hold(result)
	}
}

// estimateText returns a bound for the result of a function of a text, as a count and a size.
func estimateText(name, text string, args starlark.Tuple) (count, size int) {
	argument := func(i int) string {
		if i >= len(args) {
			return ""
		}

		s, _ := starlark.AsString(args[i])

		return s
	}

	switch name {
	case "partition", "rpartition":
		return 4, itemBytes
	case "replace":
		return len(text) + strings.Count(text, argument(0))*len(argument(1)), 1
	case "splitlines":
		return strings.Count(text, "\n") + 2, itemBytes
	case "split", "rsplit":
		if len(args) > 0 && args[0] != starlark.None {
			return strings.Count(text, argument(0)) + 2, itemBytes
		}

		for range strings.FieldsSeq(text) {
			count++
		}

		return count + 1, itemBytes
	case "join":
		for _, argument := range args {
			items, _ := argument.(starlark.Tuple)
			for _, item := range items {
				count += len(text) + max(0, starlark.Len(item))
			}
		}

		return count, 1
	}

	return len(text), 3 // another case, or U+FFFD for a wrong byte
}

// listMethod returns a method of the library that adds at most one item, and may move the others.
func listMethod(name string) function {
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (_ starlark.Value, err error) {
		if name == "append" || name == "insert" {
			err = m.allocate(1, itemBytes)
		}

		if name != "append" && len(args) > 1 {
			err = cmp.Or(err, m.work(starlark.Len(args[0])*16/bytesPerStep))
		}

		if err != nil {
			return nil, err
		}

		return m.callLibrary(name, args, kwargs)
	}
}

func (m *meter) extend(list *starlark.List, from starlark.Value) error {
	items, err := m.items(from)
	for i := 0; i < len(items) && err == nil; i++ {
		err = list.Append(items[i])
	}

	return err
}

func extendList(m *meter, list *starlark.List, from starlark.Value) (starlark.Value, error) {
	return starlark.None, m.extend(list, from)
}

func indexInList(m *meter, list *starlark.List, item starlark.Value) (starlark.Value, error) {
	at, err := m.indexOf(list, item)
	if at < 0 {
		err = errors.New("the list doesn't have this item (test with in first)")
	}

	return starlark.MakeInt(at), err
}

func removeFromList(m *meter, list *starlark.List, item starlark.Value) (starlark.Value, error) {
	at, err := indexInList(m, list, item)
	if err == nil {
		_, err = listMethod("pop")(m, starlark.Tuple{list, at}, nil)
	}

	return starlark.None, err
}

func sortList(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	result, err := sorted(m, args, kwargs)
	if err == nil && starlark.Len(result) != starlark.Len(args[0]) {
		err = errors.New("the list has changed meanwhile")
	}

	for i := 0; err == nil && i < starlark.Len(result); i++ {
		err = args[0].(*starlark.List).SetIndex(i, result.(*starlark.List).Index(i))
	}

	return starlark.None, err
}

func getField(_ *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	if err := checkArguments(args, kwargs, 2, 3); err != nil {
		return nil, err
	}

	value, err := args[0].(*dict).lookUp(args[1])
	switch {
	case value != nil || err != nil:
		return value, err
	case len(args) == 3:
		return args[2], nil
	}

	return starlark.None, nil
}

func popField(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	value, err := getField(m, args, kwargs)
	if err != nil {
		return nil, err
	}

	d := args[0].(*dict)
	at, _, err := d.find(args[1])
	switch {
	case at >= 0:
		err = d.removeAt(at)
	case len(args) == 2:
		err = missingKey(args[1])
	}

	return value, err
}

func setDefault(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	value, err := getField(m, args, kwargs)
	if err != nil {
		return nil, err
	}

	return value, args[0].(*dict).SetKey(args[1], value)
}

func updateDict(_ *meter, args starlark.Tuple, kwargs []starlark.Tuple) (_ starlark.Value, err error) {
	d := args[0].(*dict)
	if err = checkArguments(args, nil, 1, 2); err == nil && len(args) == 2 {
		err = d.update(args[1])
	}

	for i := 0; i < len(kwargs) && err == nil; i++ {
		err = d.SetKey(kwargs[i][0], kwargs[i][1])
	}

	return starlark.None, err
}

func listOfDict(itemOf func(key, value starlark.Value) starlark.Value) function {
	return ofOne(func(m *meter, v starlark.Value) (starlark.Value, error) {
		d := v.(*dict)
		if err := m.allocate(d.Len()+1, itemBytes); err != nil {
			return nil, err
		}

		items := make([]starlark.Value, 0, d.Len())
		err := d.each(func(key, value starlark.Value) error {
			items = append(items, itemOf(key, value))
			return nil
		})

		return starlark.NewList(items), err
	})
}
