//go:build servers

package rows_test

import (
	"fmt"
	"slices"
	"strings"
)

// field is a field of the records after some steps. sql computes it from the source table.
type field struct {
	name, sql         string
	kind              kind
	isKey, isNullable bool
}

func fieldsWhere(fields []field, matches func(field) bool) []field {
	return slices.DeleteFunc(slices.Clone(fields), func(f field) bool { return !matches(f) })
}

func namesOf(fields []field) []string {
	return describeEach(fields, func(f field) string { return f.name })
}

func keyOf(fields []field) []field { return fieldsWhere(fields, func(f field) bool { return f.isKey }) }

// view is the SELECT that does what the steps of a route do. Each method that draws a step also changes the
// view. It returns nil if no field suits the step. No step drops a key, or gives two rows the same one:
// TestWhatTheJudgeOfFreshCopiesExcuses pins those routes.
type view struct {
	*history
	fields     []field
	conditions []string
	names      int
	// isCareful avoids what needs whole rows. Otherwise most routes of some tables would only stop.
	isCareful bool
	// isRelayed means that only metadata tells the operation. A mapping then can't clear a field that has left its JSON.
	// TestWhatTheJudgeOfFreshCopiesExcuses pins what these two avoid.
	isRelayed bool
}

func (v *view) query(more ...string) string {
	columns := describeEach(v.fields, func(f field) string { return f.sql + " AS " + f.name })
	conditions := slices.Concat([]string{"true"}, v.conditions, more)

	return fmt.Sprintf("SELECT to_json(t) FROM (SELECT %s FROM %s WHERE %s) t", strings.Join(columns, ", "), v.name, strings.Join(conditions, " AND "))
}

func (v *view) drawSteps(most int, kinds ...func() settings) []settings {
	steps := []settings{}
	for range v.IntN(most + 1) {
		if step := pick(v.Rand, kinds...)(); step != nil {
			steps = append(steps, step)
		}
	}

	return steps
}

func (v *view) anySteps(most int) []settings {
	return v.drawSteps(most, v.filter, v.filter, v.filter, v.mask, v.hash, v.rename, v.drop, v.keep, v.cast, v.set, v.mapping, v.expression)
}

// choose returns a field that matches, or nil.
func (v *view) choose(matches func(field) bool) *field {
	for _, i := range v.Perm(len(v.fields)) {
		if matches(v.fields[i]) {
			return &v.fields[i]
		}
	}

	return nil
}

func (v *view) newName() string {
	v.names++
	return fmt.Sprint("f", v.names)
}

func (v *view) canRead(f field) bool { return !v.isCareful || !strings.Contains(f.sql, "body") }

// takesWholeRows reports whether the route may have something that needs all values of each row.
func (v *view) takesWholeRows() bool { return len(fieldsWhere(v.fields, v.canRead)) == len(v.fields) }

// condition returns an expression and its SQL. Only a single comparison may meet a null; TestWhatTheJudgeOfFreshCopiesExcuses
// pins the other case.
func (v *view) condition() (expression, sql string) {
	if !v.oneIn(4) {
		return v.comparison(true)
	}

	operator := pick(v.Rand, " and ", " or ")
	left, leftSQL := v.comparison(false)
	right, rightSQL := v.comparison(false)

	return left + operator + right, "(" + leftSQL + operator + rightSQL + ")"
}

func (v *view) comparison(takesNull bool) (expression, sql string) {
	f := v.choose(func(f field) bool { return f.kind != kindJSON && (takesNull || !f.isNullable) })
	forms := [2]string{`matches(%s, "^[a0-5]|[k-m]$")`, `(%s ~ '^[a0-5]|[k-m]$')`}
	if f.kind == kindNumber {
		forms = pick(v.Rand, [][2]string{
			{"%s == 1", "(%s = 1)"}, {"%s > 1", "(%s > 1)"}, {"%s %% 2 == 0", "(%s %% 2 = 0)"}, {"%s in [0, 1, 4, 7]", "(%s IN (0, 1, 4, 7))"},
		}...)
	}

	return fmt.Sprintf(forms[0], f.name), fmt.Sprintf(forms[1], f.sql)
}

func (v *view) filter() settings {
	if !v.takesWholeRows() {
		return nil
	}

	expression, sql := v.condition()
	v.conditions = append(v.conditions, sql)

	return settings{"filter": expression}
}

func (v *view) mask() settings {
	f := v.choose(func(f field) bool { return f.kind == kindText && !f.isKey })
	if f == nil {
		return nil
	}

	f.sql = fmt.Sprintf("('****' || right(%s, CASE WHEN length(%[1]s) > 2 THEN 2 ELSE 0 END))", f.sql)

	return settings{"mask": settings{"fields": []string{f.name}, "keep_last": 2}}
}

// hash leaves out JSON. TestWhatTheJudgeOfFreshCopiesExcuses pins that.
func (v *view) hash() settings {
	f := v.choose(func(f field) bool { return f.kind != kindJSON })
	f.sql, f.kind = "encode(sha256("+f.sql+"::text::bytea), 'hex')", kindText

	return settings{"hash": []string{f.name}}
}

func (v *view) cast() settings {
	f := v.choose(func(f field) bool { return f.kind == kindNumber })
	if f == nil {
		return nil
	}

	f.sql, f.kind = f.sql+"::text", kindText

	return settings{"cast": settings{f.name: "string"}}
}

func (v *view) rename() settings {
	f := &v.fields[v.IntN(len(v.fields))]
	old := f.name
	f.name = v.newName()

	return settings{"rename": settings{old: f.name}}
}

func (v *view) drop() settings {
	f := v.choose(func(f field) bool { return !f.isKey })
	if f == nil {
		return nil
	}

	v.fields = fieldsWhere(v.fields, func(other field) bool { return other != *f })

	return settings{"drop": []string{f.name}}
}

func (v *view) keep() settings {
	v.fields = fieldsWhere(v.fields, func(f field) bool { return f.isKey || !v.oneIn(4) })
	return settings{"keep": namesOf(v.fields)}
}

// compute changes a field so that different values stay different, and returns the expression.
// It gives no null to an operator or a function: TestWhatTheJudgeOfFreshCopiesExcuses pins that.
func (v *view) compute(f *field) string {
	switch {
	case f.kind == kindNumber && f.isNullable:
		f.sql, f.isNullable = "coalesce("+f.sql+", 99)", false
		return f.name + " ?? 99"
	case f.kind == kindNumber:
		f.sql = "(" + f.sql + " * 3 + 1)"
		return f.name + " * 3 + 1"
	case f.kind == kindText && !f.isNullable && v.canRead(*f):
		f.sql = "upper(" + f.sql + ")"
		return "upper(" + f.name + ")"
	}

	return f.name
}

// set replaces a field, or adds one.
func (v *view) set() settings {
	f := v.choose(v.canRead)
	isNew := v.oneIn(2)
	if isNew {
		v.fields = append(v.fields, *f)
		f = &v.fields[len(v.fields)-1]
	}

	expression := v.compute(f)
	if isNew {
		f.name, f.isKey = v.newName(), false
	}

	return settings{"set": settings{f.name: settings{"expression": expression}}}
}

// joinKey makes one field of a key with two.
func (v *view) joinKey() settings {
	key := keyOf(v.fields)
	for i := range v.fields {
		v.fields[i].isKey = false
	}

	joined := field{name: v.newName(), sql: fmt.Sprintf("concat(%s, '_', %s)", key[0].sql, key[1].sql), kind: kindText, isKey: true}
	v.fields = append(v.fields, joined)

	return settings{"set": settings{joined.name: fmt.Sprintf("${payload:%s}_${payload:%s}", key[0].name, key[1].name)}}
}

func (v *view) mapping() settings {
	v.keep()

	mapping := settings{}
	for i := range v.fields {
		f := &v.fields[i]
		path := f.name
		if f.kind == kindJSON && v.oneIn(2) && !v.isRelayed {
			path, f.sql, f.kind, f.isNullable = path+".city", "("+f.sql+" ->> 'city')", kindText, true
		}

		if v.oneIn(3) {
			f.name = v.newName()
		}

		mapping[f.name] = path
	}

	return settings{"transform": settings{"mapping": mapping}}
}

func (v *view) expression() settings {
	v.keep()

	var members []string
	for i := range v.fields {
		f := &v.fields[i]
		expression := f.name
		if v.oneIn(3) {
			expression = v.compute(f)
		}

		if v.oneIn(3) {
			f.name = v.newName()
		}

		members = append(members, f.name+": "+expression)
	}

	return settings{"transform": settings{"expression": "{" + strings.Join(members, ", ") + "}"}}
}
