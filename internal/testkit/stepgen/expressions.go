package stepgen

import (
	"regexp"
	"strings"
)

var (
	plainPath   = regexp.MustCompile(`^[\w.]+$`)
	placeholder = regexp.MustCompile(`<[a-z]+>`)
)

func token(f field) string { return "${payload:" + f.path + "}" }

// reference returns a field as an expression reads it.
func reference(f field) string {
	if !plainPath.MatchString(f.path) {
		return "$root['" + f.path + "']"
	}

	return strings.Replace(f.path, ".0.", "[0].", 1)
}

// expand picks one of the forms, and fills its placeholders with expressions of less depth.
func (c *chainMaker) expand(depth int, forms ...string) string {
	return placeholder.ReplaceAllStringFunc(pick(c.dice, forms...), func(name string) string {
		switch name {
		case "<number>":
			return c.arithmetic(c.IntN(depth))
		case "<text>":
			return c.textExpression(c.IntN(depth))
		case "<condition>":
			return c.condition(depth - 1)
		case "<constant>":
			return pick(c.dice, "0", "1", "2", "3", "100", "0.1", "1.19", "2.50", "-1", "0.001", "1000000007", "4294967296", "9223372036854775807")
		case "<country>":
			return reference(c.fieldOf(country))
		case "<boolean>":
			return reference(c.fieldOf(boolean))
		case "<time>":
			return reference(c.fieldOf(isoTime))
		}

		return reference(c.fieldOf())
	})
}

func (c *chainMaker) arithmetic(depth int) string {
	if depth == 0 {
		return reference(c.fieldOf(integer, decimal))
	}

	return c.expand(depth, "<number> * <number>", "<number> * <number>", "<number> * <number> * <number>", "<number> * <constant>", "<constant> * <number>",
		"(<number> + <number>)", "(<number> + <constant>)", "(<number> - <number>)", "<number> / <number>", "<number> / 4", "<number> % 7", "(-(<number>))",
		"(<number>) ^ 2", "round(<number> * 1.19, 2)", "abs(<number>)", "floor(<number>)", "number(<number>)", "((<number>) ?? 0)", "len(<text>)",
		"d(<time>).year()", "date(<time>)")
}

func (c *chainMaker) textExpression(depth int) string {
	if depth == 0 {
		return reference(c.fieldOf(text, country))
	}

	return c.expand(depth, "upper(<text>)", "upper(<text>)", "lower(<text>)", "lower(<text>)", "trim(<text>)", "left(<text>, 3)", `(<text> + " " + <text>)`,
		`concat(<text>, "-", <number>)`, `replace(<text>, "a", '"')`, "string(<number>)", "type(<any>)", `(<text> ?? "none")`, `split(<text>, "@")[0]`,
		"`${<any>}: ${<number>}`", `(<condition> ? <text> : "no")`, `d(<time>).format("%Y-%m")`)
}

// condition returns a test that most ordinary records pass.
func (c *chainMaker) condition(depth int) string {
	if depth > 1 && c.chance(50) {
		return c.expand(depth, "<condition> && <condition>", "<condition> and <condition>", "<condition> || <condition>", "not (<condition>) or <condition>")
	}

	return c.expand(max(depth, 1), "<number> > 1", "<number> >= 2.50", "<number> < 900", "<number> <= 499.99", "<number> != <constant>", "<number> > -1",
		"<number> * <number> > 10", "<number> >= <number>", "(<number> == 3 or <number> > 4)", "<number> not in [1, 2]", "<number> in [2..800]",
		`<country> != "FR"`, `<country> != "FR"`, `<country> == "DE"`, `<country> in ["DE", "US", "JP"]`, `<text> >= "B"`, `<text> != "Zoë"`, "<text> != <text>",
		`<text> contains "a"`, `not (<text> startsWith "A")`, `<text> matches "[a-m]"`, "<any> != null", "<boolean> == true", "bool(<boolean>)",
		`<time> > "2021"`, "d(<time>).year() > 2020", `meta.tag != "DE"`, `${message:key} != "DE"`)
}
