package clickhouse

import (
	"context"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
)

// engine is what the definition of a table says after its columns. Expressions are lists of words.
type engine struct {
	name                     string
	arguments                [][]string
	sortingKey, partitionKey []string
}

// readEngine uses SHOW CREATE, which needs the same right as DESCRIBE, and none on system tables.
func (c *client) readEngine(ctx context.Context, table string) (engine, error) {
	definition, err := c.Query(ctx, "SHOW CREATE TABLE "+table+" FORMAT TabSeparatedRaw", url.Values{})
	return parseEngine(string(definition)), err
}

var wordPattern = regexp.MustCompile(`(?s)'(?:[^'\\]|\\.)*'|` + "`(?:[^`\\\\]|\\\\.)*`" + `|\w+|\S`)

func splitWords(sql string) []string { return wordPattern.FindAllString(sql, -1) }

var escapePattern = regexp.MustCompile(`(?s)\\(.)`)

// unquote returns a name or a text without its quotes.
func unquote(word string) string {
	if len(word) < 2 || word[0] != '\'' && word[0] != '`' {
		return word
	}

	return escapePattern.ReplaceAllString(word[1:len(word)-1], "$1")
}

func nestingChange(word string) int {
	switch word {
	case "(", "[":
		return 1
	case ")", "]":
		return -1
	}

	return 0
}

// clauseKeywords begin the clauses of a definition. The server writes them in upper case.
var clauseKeywords = []string{"ENGINE", "PARTITION", "PRIMARY", "ORDER", "SAMPLE", "TTL", "SETTINGS", "COMMENT", "AS"}

func parseEngine(definition string) engine {
	clauses := map[string][]string{}
	clause, depth := "", 0
	for _, word := range splitWords(definition) {
		if depth == 0 && slices.Contains(clauseKeywords, word) && clauses[word] == nil {
			clause = word
			continue
		}

		depth += nestingChange(word)
		clauses[clause] = append(clauses[clause], word)
	}

	expression := func(clause string) []string { return clauses[clause][min(1, len(clauses[clause])):] } // after BY or KEY
	e := engine{sortingKey: expression("ORDER"), partitionKey: expression("PARTITION")}
	if len(e.sortingKey) == 0 {
		e.sortingKey = expression("PRIMARY")
	}

	words := clauses["ENGINE"] // = Name ( arguments )
	if len(words) > 1 {
		e.name = words[1]
	}

	if len(words) > 4 {
		e.arguments = splitArguments(words[3 : len(words)-1])
	}

	return e
}

func splitArguments(words []string) (arguments [][]string) {
	depth, from := 0, 0
	for i, word := range words {
		if depth += nestingChange(word); depth == 0 && word == "," {
			arguments, from = append(arguments, words[from:i]), i+1
		}
	}

	return append(arguments, words[from:])
}

// isReplacing also accepts ReplicatedReplacingMergeTree and SharedReplacingMergeTree.
func (e engine) isReplacing() bool { return strings.HasSuffix(e.name, "ReplacingMergeTree") }

// replacingColumns returns the arguments ver and is_deleted, or "". Replicated tables have texts before them.
func (e engine) replacingColumns() (version, deleted string) {
	var names []string
	for _, argument := range e.arguments {
		if len(argument) == 1 && argument[0][0] != '\'' {
			names = append(names, unquote(argument[0]))
		}
	}

	names = append(names, "", "")
	return names[0], names[1]
}

// shardTable returns the quoted table behind Distributed(cluster, database, table, sharding key), and the
// sharding key, which a single shard doesn't need.
func (e engine) shardTable() (table string, shardingKey []string, ok bool) {
	if e.name != "Distributed" || len(e.arguments) < 3 || len(e.arguments[1]) != 1 || len(e.arguments[2]) != 1 {
		return "", nil, false
	}

	table = clickhouse.QuoteName(unquote(e.arguments[2][0]))
	if database := unquote(e.arguments[1][0]); database != "" {
		table = clickhouse.QuoteName(database) + "." + table
	}

	if len(e.arguments) > 3 {
		shardingKey = e.arguments[3]
	}

	return table, shardingKey, true
}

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
			names = append(names, unquote(word))
		}
	}

	return names, ""
}
