package stepgen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// chainMaker tracks the fields that an ordinary record has after the steps so far.
type chainMaker struct {
	dice
	fields []field
	// recent is the path that was written last. Steps prefer it, since they must see each other's results.
	recent string
}

func newChain(d dice, fields []field) []string {
	c := &chainMaker{dice: d, fields: slices.Clone(fields)}
	steps := make([]string, 1+d.IntN(7))
	for i := range steps {
		steps[i] = "{" + pick(d, c.filter, c.filter, c.filter, c.set, c.set, c.set, c.set, c.drop, c.drop, c.keep, c.rename, c.rename, c.cast, c.cast,
			c.hash, c.hash, c.mask, c.replace, c.parseDate, c.formatDate, c.formatDate, c.setMetadata, c.setKey, c.rareStep)() + "}"
	}

	return steps
}

// fieldOf returns a field of one of the kinds, or of any if none is given. Now and then, it is unfit or missing.
func (c *chainMaker) fieldOf(kinds ...kind) field {
	fitting := slices.DeleteFunc(slices.Clone(c.fields), func(f field) bool { return len(kinds) > 0 && !slices.Contains(kinds, f.kind) })
	recent := slices.IndexFunc(fitting, func(f field) bool { return f.path == c.recent })

	switch {
	case c.chance(2):
		return field{pick(c.dice, "absent", "user", "items", "user.absent", "name.inner", "extra"), other}
	case len(fitting) == 0 || c.chance(2):
		return pick(c.dice, flatFields...) // an earlier step may have removed it
	case recent >= 0 && c.chance(40):
		return fitting[recent]
	}

	return pick(c.dice, fitting...)
}

// somePaths returns the different paths of up to limit fields.
func (c *chainMaker) somePaths(limit int, kinds ...kind) (paths []string) {
	for range 1 + c.IntN(limit) {
		paths = addPath(paths, c.fieldOf(kinds...).path)
	}

	return paths
}

// addPath adds a path, unless it overlaps one in the list.
func addPath(paths []string, path string) []string {
	if slices.ContainsFunc(paths, func(p string) bool { return isWithin(p, path) || isWithin(path, p) }) {
		return paths
	}

	return append(paths, path)
}

func isWithin(path, parent string) bool { return strings.HasPrefix(path+".", parent+".") }

func (c *chainMaker) remove(path string) {
	c.fields = slices.DeleteFunc(c.fields, func(f field) bool { return isWithin(f.path, path) })
}

func (c *chainMaker) put(path string, k kind) {
	c.remove(path)
	c.fields, c.recent = append(c.fields, field{path, k}), path
}

// newPath returns the target of set or rename. An earlier step may have taken it.
func (c *chainMaker) newPath() string {
	if c.chance(12) {
		return pick(c.dice, "user.extra", "made.inner", "naïve", `say "hi"`, "a<b&c")
	}

	return pick(c.dice, "total", "label", "x", "y", "z", "day", "copy", "extra", "result", "code")
}

// fieldKeys returns the keys that all steps with a list of fields have.
func (c *chainMaker) fieldKeys(paths []string) string {
	quoted := make([]string, len(paths))
	for i, path := range paths {
		if c.chance(5) {
			path = pick(c.dice, "$."+path, "/"+strings.ReplaceAll(path, ".", "/"))
		} else if c.chance(50) {
			path = strings.Replace(path, ".0.", pick(c.dice, ".*.", "."), 1)
		}

		quoted[i] = strconv.Quote(path)
	}

	//advice:none these are settings of generated routes
	return "fields: [" + strings.Join(quoted, ", ") + "]" + pick(c.dice, "", "", "", ", on_missing: warn", ", on_missing: ignore", ", on_missing: fail")
}

// edit returns a step that gives some fields another kind.
func (c *chainMaker) edit(step, keys string, result kind, kinds ...kind) string {
	paths := c.somePaths(2, kinds...)
	for _, path := range paths {
		c.put(path, result)
	}

	return fmt.Sprintf("%s: {%s%s}", step, c.fieldKeys(paths), keys)
}

func (c *chainMaker) filter() string {
	//advice:none it is a setting of generated routes
	return fmt.Sprintf("filter: {expression: %q%s}", c.condition(2), pick(c.dice, "", "", "", ", on_error: drop"))
}

func (c *chainMaker) drop() string {
	paths := c.somePaths(3)
	for _, path := range paths {
		c.remove(path)
	}

	return "drop: {" + c.fieldKeys(paths) + "}"
}

func (c *chainMaker) keep() string {
	paths := c.somePaths(pick(c.dice, 3, 30, 30))
	c.fields = slices.DeleteFunc(c.fields, func(f field) bool { return !slices.Contains(paths, f.path) })

	return "keep: {" + c.fieldKeys(paths) + "}"
}

func (c *chainMaker) rename() string {
	from := c.fieldOf()
	to := field{path: c.newPath()}
	if c.chance(20) {
		to = c.fieldOf()
	}

	if len(addPath([]string{from.path}, to.path)) == 1 || strings.Contains(from.path+to.path, ".0.") {
		return `rename: {"name": "renamed"}`
	}

	c.remove(from.path)
	c.put(to.path, from.kind)
	if c.chance(20) {
		c.put(from.path, to.kind)
		return fmt.Sprintf("rename: {%q: %q, %[2]q: %[1]q}", from.path, to.path)
	}

	return fmt.Sprintf("rename: {%q: %q}", from.path, to.path)
}

func (c *chainMaker) set() string {
	var paths, members []string
	for range 1 + c.IntN(3) {
		paths = addPath(paths, pick(c.dice, c.newPath(), c.newPath(), c.fieldOf().path))
	}

	kinds := make([]kind, len(paths))
	for i, path := range paths {
		var value string
		value, kinds[i] = c.value()
		members = append(members, fmt.Sprintf("%q: %s", path, value))
	}

	for i, path := range paths {
		c.put(path, kinds[i])
	}

	return "set: {" + strings.Join(members, ", ") + "}"
}

// value returns a constant, a copy, a template or an expression.
func (c *chainMaker) value() (string, kind) {
	expression := func(source string) string { return fmt.Sprintf("{expression: %q}", source) }

	switch c.IntN(10) {
	case 0:
		return pick(c.dice, `shop`, `""`, `"a \"b\"\n<é>"`, `7`, `1.50`, `true`, `[a, 1]`, `{value: {max: 5}}`, `{value: null}`), other
	case 1:
		source := c.fieldOf()
		return pick(c.dice, strconv.Quote(token(source)), expression(reference(source))), source.kind
	case 2:
		return strconv.Quote(token(c.fieldOf()) + pick(c.dice, "-", ` "é" `) + pick(c.dice, token(c.fieldOf()), token(c.fieldOf()), "${metadata:tag}", "${message:key}")), text
	case 3:
		return expression(c.condition(1)), boolean
	case 4, 5, 6:
		return expression(c.textExpression(2)), text
	}

	return expression(c.arithmetic(2)), decimal
}

func (c *chainMaker) cast() string {
	var members []string
	for _, path := range c.somePaths(2) {
		was := other
		if i := slices.IndexFunc(c.fields, func(f field) bool { return f.path == path }); i >= 0 {
			was = c.fields[i].kind
		}

		types := fittingTypes[was]
		if types == nil {
			types = []string{"string"}
		}

		if c.chance(8) {
			types = []string{"int", "float", "decimal(4,1)", "bool", "json", "uuid", "date", "interval"}
		}

		c.put(path, was)
		members = append(members, fmt.Sprintf("%q: %q", path, pick(c.dice, types...)))
	}

	return "cast: {" + strings.Join(members, ", ") + "}"
}

var fittingTypes = map[kind][]string{
	integer: {"int", "int", "float", "decimal", "decimal(12,2)", "string", "json"}, unixTime: {"int", "string"},
	decimal: {"float", "decimal", "decimal(12,2)", "decimal(20,6)", "string", "json"},
	boolean: {"bool", "string", "json"}, isoTime: {"timestamptz", "timestamptz", "timestamp", "string"},
}

func (c *chainMaker) hash() string { return c.edit("hash", pick(c.dice, "", ", key: secret"), text) }

func (c *chainMaker) mask() string {
	return c.edit("mask", pick(c.dice, "", ", keep_last: 4", ", keep_first: 1, keep_last: 1", `, keep_first: 2, with: "\"…"`), text)
}

func (c *chainMaker) replace() string {
	return c.edit("replace", pick(c.dice, `, pattern: '\D'`, `, pattern: '[aeiou]', with: '"'`, `, pattern: '^(.)(.*)$', with: '$2\$1'`, `, pattern: 'never', with: x`), text)
}

func (c *chainMaker) zoneKeys() string {
	return pick(c.dice, "", "", "", ", timezone: Europe/Berlin", ", timezone: America/New_York, on_clock_change: later", ", timezone: Asia/Kolkata")
}

func (c *chainMaker) parseDate() string {
	from := pick(c.dice, isoTime, localTime, unixTime)
	formats := map[kind]string{isoTime: "iso", localTime: strconv.Quote(localFormat), unixTime: pick(c.dice, "unix", "unix_ms")}[from]
	if from == unixTime {
		return c.edit("parse_date", ", format: "+formats, isoTime, from)
	}

	return c.edit("parse_date", ", format: ["+formats+pick(c.dice, "", "", `, "%Y%m%d"`)+"]"+c.zoneKeys(), isoTime, from)
}

func (c *chainMaker) formatDate() string {
	to := pick(c.dice, field{"iso", isoTime}, field{"%F", isoTime}, field{"%FT%T%.f%:z", isoTime}, field{localFormat, localTime}, field{"unix", unixTime},
		field{"unix_ms", other}, field{"%a %-d %b %y, %I:%M:%S.%3f %p %Z", text}, field{`%G-W%V-%u "%j" %z`, text})

	return c.edit("format_date", fmt.Sprintf(", format: %q%s", to.path, c.zoneKeys()), to.kind, isoTime)
}

func (c *chainMaker) setMetadata() string {
	value, k := c.value()
	if k == other {
		value = "fixed"
	}

	return fmt.Sprintf("set_metadata: {%s: %s}", pick(c.dice, "tag", "tag", "origin"), value)
}

func (c *chainMaker) setKey() string {
	return "set_key: " + pick(c.dice, strconv.Quote(c.fieldOf().path), strconv.Quote(token(c.fieldOf())+"/"+token(c.fieldOf())),
		fmt.Sprintf("{expression: %q}", c.textExpression(1)))
}

// rareStep returns a step that replaces the whole record, or doesn't look at it.
func (c *chainMaker) rareStep() string {
	if c.chance(50) {
		return pick(c.dice, "remove_key: {}", "remove_metadata: [tag]", "split: {field: items, on_missing: keep}",
			fmt.Sprintf("transform: {expression: %q}", "merge([$root, {x: "+c.arithmetic(1)+"}])"))
	}

	for i, f := range c.fields {
		if !strings.HasPrefix(f.path, "items.") {
			c.fields[i].path = strings.ReplaceAll(f.path, ".", "_")
		}
	}

	return "flatten: {}"
}
