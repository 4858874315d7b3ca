package expr

import (
	_ "embed" // for the page about the syntax
	"fmt"
	"strings"
)

// examplePayload is the record that the examples of the definitions read.
const examplePayload = `{"at": "2024-02-29T10:11:12Z"}`

// sections has all definitions, in the order of the reference.
var sections = []struct {
	title, introduction string
	definitions         []definition
}{
	{"Texts", "A pattern is a regular expression.", textDefinitions},
	{"Hashes and encodings", "These functions read the UTF-8 bytes of a text. Convert a number with `string` first. The encoding of a hash is `\"hex\"`, or `\"base64\"` if you ask for it. " +
		"Decoding makes a bad record unless the result is UTF-8 text.\n\n" +
		"Write the key of `hmac` as `\"${HMAC_KEY}\"`. The variable is read when the file is loaded, so **the key is stored with the route**. " +
		"`${env:…}` and `${secret:…}` don't work here. To keep the key out of the route, use the step [`hash`](middlewares.md#hash) with `key: ${secret:env:HMAC_KEY}`.", digestDefinitions},
	{"Numbers", "Numbers are decimal, with up to 28 places.", numberDefinitions},
	{"Types", "All fields of CSV and all metadata are texts.", typeDefinitions},
	{"Lists and objects", "In the second argument, `#` is the item. `items as item` gives it a name.", listDefinitions},
	{"Dates", "`d` reads milliseconds since 1970, or a text that starts with the year, such as `2024-02-29T10:11:12+01:00`, `2024/02/29 10:11` or `20240229`. " +
		"The default zone is UTC. Units are `second`, `minute`, `hour`, `day`, `week`, `month`, `quarter` and `year`.\n\n" +
		"A value that can't be read as a date makes a bad record, also in a filter. " +
		"To allow such values, test them first: `d(born).isValid() ? d(born) : null`.\n\n" +
		"If the value is missing, null or empty, the date and its parts are null. Methods such as `isBefore` are then false, and for `<` and `max` it is the earliest date.", dateDefinitions},
	{"Dates as seconds", "These functions read seconds since 1970, an ISO date or `\"now\"`, and calculate in UTC.", secondsDefinitions},
}

// syntaxPage has examples in tables, which a test runs.
//
//go:embed reference.md
var syntaxPage string

// SyntaxReference returns the page about the syntax, in Markdown. note follows its title.
func SyntaxReference(note string) string { return "# Expressions\n\n" + note + "\n\n" + syntaxPage }

// Reference returns the page about all functions and methods, in Markdown. note follows its title.
func Reference(note string) string {
	var page strings.Builder
	fmt.Fprintf(&page, "# Functions\n\n%s\n\nUse these in the [expressions](expressions.md) of steps and of `switch`:\n\n", note)
	page.WriteString("```sh\nmqbctl copy 'orders.jsonl|filter?d(at).year() == 2024' -\n```\n\n")
	fmt.Fprintf(&page, "An argument of the wrong type makes a bad record. `?` marks an optional argument. The examples read the record `%s`.\n", examplePayload)

	for _, section := range sections {
		fmt.Fprintf(&page, "\n## %s\n\n%s\n\n| Call | Returns | Example | Result |\n|---|---|---|---|\n", section.title, section.introduction)
		for _, d := range section.definitions {
			fmt.Fprintf(&page, "| `%s(%s)` | %s | `%s` | `%s` |\n", d.callName(), d.parameters, d.returns, d.example, d.result)
		}
	}

	return page.String()
}

// callName returns the name, with a dot before that of a method.
func (d definition) callName() string {
	if _, isMethod := d.body.(dateMethod); isMethod {
		return "." + d.name
	}

	return d.name
}
