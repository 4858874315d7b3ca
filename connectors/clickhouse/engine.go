package clickhouse

import (
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
)

// varyingPattern matches the functions whose result depends on the clock, chance, the server or other tables.
var varyingPattern = regexp.MustCompile(`(?i)^(now|today|yesterday|rand|generate|current|curdate|utc_?timestamp|localtime|dateTime(64)?To(UUID|Snowflake)|` +
	`hostName|fqdn|server|shardNum|uptime|(initial_?)?query|rowNumber|block|dictGet|joinGet|fuzzBits|arrayShuffle|arrayRandom)`)

// readNames returns the names in an expression that may be columns, and a function that varies, or "".
func readNames(words []string) (names []string, varying string) {
	for i, word := range words {
		switch isCall := i+1 < len(words) && words[i+1] == "("; {
		case isCall && varyingPattern.MatchString(word):
			return nil, word + "()"
		case strings.HasPrefix(word, "CURRENT_"):
			return nil, word
		case !isCall && namePattern.MatchString(word), word[0] == '`':
			names = append(names, clickhouse.Unquote(word))
		}
	}

	return names, ""
}
