package wording

import (
	"regexp"
	"slices"
	"strings"
)

// An error reaches people as text, often from another node or an older release, so Brief works on text.
// No decision depends on its result.

// shortening rewrites the matches of a pattern, except in double quotes, which hold users' text.
type shortening struct {
	pattern *regexp.Regexp
	// rewrite gets the message before the match, and the groups of the match.
	rewrite func(before string, groups []string) string
}

var quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

func (s shortening) apply(message string) string {
	matches := s.pattern.FindAllStringIndex(message, -1)
	if matches == nil {
		return message
	}

	quotes := quoted.FindAllStringIndex(message, -1)
	var out strings.Builder
	from := 0
	for _, match := range matches {
		if slices.ContainsFunc(quotes, func(quote []int) bool { return quote[0] < match[1] && match[0] < quote[1] }) {
			continue
		}

		out.WriteString(message[from:match[0]])
		out.WriteString(s.rewrite(out.String(), s.pattern.FindStringSubmatch(message[match[0]:match[1]])))
		from = match[1]
	}

	return out.String() + message[from:]
}

// replace returns a shortening with a template such as "$1: ".
func replace(pattern, template string) shortening {
	compiled := regexp.MustCompile(pattern)
	return shortening{compiled, func(_ string, groups []string) string { return compiled.ReplaceAllString(groups[0], template) }}
}

// sqlSystem begins the errors of a SQL endpoint. Older releases name its type.
const sqlSystem = `(?:sqlx|PostgreSQL:|MySQL:|SQLite:) `

// shortenings remove steps that only a developer needs, and what is said twice. Their order matters.
var shortenings = []shortening{
	replace(`\b(prepare sink|open sink|file sink): `, "output: "),
	replace(`\b(connect source|open source|file source|list partitions): `, "input: "),
	{regexp.MustCompile(`\b(input|output): `), func(before string, groups []string) string {
		if strings.Contains(before, groups[0]) {
			return ""
		}

		return groups[0]
	}},
	replace(`\b(open (the )?checkpoint store: )?`+sqlSystem+`open the checkpoint table: (checkpoint table )`, "$3"),
	// The table is not to blame for a failed login.
	replace(`\bcheckpoint table \S+ in (\S+): (mysql: durability settings: )?(dial tcp |FATAL: )`, "$1: $3"),
	replace(`\b(checkpoint table \S+ in \S+: |(`+sqlSystem+`|postgres_cdc: )?connect: )(postgres: connect to )`, "$3"),
	{regexp.MustCompile(`\bopen (\S+): open(?:at)? (\S+): `), func(_ string, groups []string) string {
		if groups[1] != groups[2] {
			return groups[0]
		}

		return "open " + groups[1] + ": "
	}},
	replace(`\b`+sqlSystem+`look at (table )`, "$1"),
	replace(`: (FATAL|ERROR|unable to dial): `, ": "),
	{regexp.MustCompile(`\bdial tcp (\S+): (connect: )?`), func(before string, groups []string) string {
		if address := groups[1]; !strings.Contains(before, address) {
			return address + ": "
		}

		return ""
	}},
	replace(`\b(does not answer): (etcd: get|raft: get \S+): lease: coordinator unavailable(: context deadline exceeded)?`, "$1"),
	replace(`\b(topic \S+): metadata: `, "$1: "),
	replace(`(does not exist): UNKNOWN_TOPIC_OR_PARTITION: This server does not host this topic-partition\.`, "$1"),
	replace(`\b(PUT with If-\S+: )?operation error \w+: \w+, (exceeded maximum number of attempts, \d+, )?`+
		`https response error StatusCode: \d+, RequestID: [^,]*, (HostID: [^,]*, )?(api error |request send failed, )?`, ""),
	replace(`\bNoSuchBucket: The specified bucket does not exist\.?`, "the bucket does not exist"),
}

var (
	routePlace = regexp.MustCompile(`\broute (\S+)(?: partition (\S+))?: `)
	// partitionPlaces have two groups: a partition, and what remains without it.
	partitionPlaces = []*regexp.Regexp{
		regexp.MustCompile(`(\S+) (record \d+ \(the first is )`),
		regexp.MustCompile(` of partition (\S+)(: )`),
	}
)

// Brief shortens the chain of an error message to its place, its cause and its next step. shown has the
// route and the partition, if the reader sees them next to the message.
func Brief(message string, shown ...string) string {
	isKnown := func(before, name string) bool {
		return slices.Contains(shown, name) || slices.ContainsFunc(strings.Fields(before), func(word string) bool { return strings.TrimSuffix(word, ":") == name })
	}

	message = shortening{routePlace, func(before string, groups []string) string {
		switch route, partition := groups[1], groups[2]; {
		case !isKnown(before, route):
			return groups[0]
		case partition != "" && !isKnown(before, partition):
			return "partition " + partition + ": "
		}

		return ""
	}}.apply(message)

	for _, pattern := range partitionPlaces {
		message = shortening{pattern, func(before string, groups []string) string {
			if isKnown(before, groups[1]) {
				return groups[2]
			}

			return groups[0]
		}}.apply(message)
	}

	for _, rule := range shortenings {
		message = rule.apply(message)
	}

	return message
}

// nextSteps are for errors of the operating system, which come without one.
var nextSteps = map[string]string{
	"connection refused":        "check the address and that the server is running",
	"no such host":              "check the address",
	"no such file or directory": "check the path",
	"not a directory":           "check the path",
	"permission denied":         "check the owner and the mode of the file and of its directories",
	"no space left on device":   "free some space",
}

// WithNextStep adds the next step to a message that ends with a well-known cause.
func WithNextStep(message string) string {
	for cause, step := range nextSteps {
		if strings.HasSuffix(message, ": "+cause) {
			return message + " (" + step + ")"
		}
	}

	return message
}
