package clickhouse

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/sqllex"
)

// Engine is what the definition of a table says after its columns. Expressions are lists of words.
type Engine struct {
	Name                     string
	arguments                [][]string
	SortingKey, PartitionKey []string
	// Expiry has the rules of the table's TTL that remove rows.
	Expiry []string
	// ExpiringColumns are those of the columns that have their own TTL.
	columns, ExpiringColumns []string
}

// SplitWords returns the names, literals and signs of an expression.
func SplitWords(sql string) (words []string) {
	for token := range sqllex.ClickHouse.Tokens(sql) {
		words = append(words, token.Text)
	}

	return words
}

var unescapes = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\t`, "\t", `\r`, "\r", `\b`, "\b", `\f`, "\f", `\0`, "\x00", `\`, "")

// Unquote returns a name or a text without its quotes.
func Unquote(word string) string {
	if len(word) < 2 || word[0] != '\'' && word[0] != '`' {
		return word
	}

	return unescapes.Replace(word[1 : len(word)-1])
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

// ParseEngine reads a CREATE TABLE in the words of the server.
func ParseEngine(definition string) Engine {
	clauses := map[string][]string{}
	clause, previous, depth := "", "", 0
	for _, word := range SplitWords(definition) {
		isName := previous == "." || previous == "BY"
		if previous = word; depth == 0 && !isName && slices.Contains(clauseKeywords, word) && clauses[word] == nil {
			clause = word
			continue
		}

		depth += nestingChange(word)
		clauses[clause] = append(clauses[clause], word)
	}

	expression := func(clause string) []string { return clauses[clause][min(1, len(clauses[clause])):] } // after BY or KEY
	e := Engine{SortingKey: expression("ORDER"), PartitionKey: expression("PARTITION"), Expiry: removingRules(clauses["TTL"])}
	e.readColumnList(clauses[""])
	if len(e.SortingKey) == 0 {
		e.SortingKey = expression("PRIMARY")
	}

	words := clauses["ENGINE"] // = Name ( arguments )
	if len(words) > 1 {
		e.Name = words[1]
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

// IsReplacing also accepts ReplicatedReplacingMergeTree and SharedReplacingMergeTree.
func (e Engine) IsReplacing() bool { return strings.HasSuffix(e.Name, "ReplacingMergeTree") }

// ReplacingColumns returns the arguments ver and is_deleted, or "". Replicated tables have texts before them.
func (e Engine) ReplacingColumns() (version, deleted string) {
	var names []string
	for _, argument := range e.arguments {
		if len(argument) == 1 && argument[0][0] != '\'' {
			names = append(names, Unquote(argument[0]))
		}
	}

	names = append(names, "", "")
	return names[0], names[1]
}

// ShardTable returns the quoted table behind Distributed(cluster, database, table, sharding key), and the
// sharding key, which a single shard doesn't need.
func (e Engine) ShardTable() (table string, shardingKey []string, ok bool) {
	if e.Name != "Distributed" || len(e.arguments) < 3 || len(e.arguments[1]) != 1 || len(e.arguments[2]) != 1 {
		return "", nil, false
	}

	table = QuoteName(Unquote(e.arguments[2][0]))
	if database := Unquote(e.arguments[1][0]); database != "" {
		table = QuoteName(database) + "." + table
	}

	if len(e.arguments) > 3 {
		shardingKey = e.arguments[3]
	}

	return table, shardingKey, true
}

// KeyColumns returns the columns of the sorting key, or nil if it has an expression.
func (e Engine) KeyColumns() (names []string) {
	words := e.SortingKey
	if len(words) > 2 && words[0] == "(" {
		words = words[1 : len(words)-1]
	}

	for _, part := range splitArguments(words) {
		if len(part) != 1 {
			return nil
		}

		names = append(names, Unquote(part[0]))
	}

	return names
}
