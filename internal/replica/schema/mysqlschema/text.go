package mysqlschema

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// wordAt returns an empty word outside of the list.
func wordAt(words []binlog.Word, i int) binlog.Word {
	if i < 0 || i >= len(words) {
		return binlog.Word{}
	}

	return words[i]
}

func indexOf(words []binlog.Word, keywords ...string) int {
	return slices.IndexFunc(words, func(word binlog.Word) bool { return word.Is(keywords...) })
}

// findClosing returns the index of the parenthesis that closes another one.
func findClosing(words []binlog.Word, opening int) int {
	i := opening
	for depth := 1; depth > 0 && i+1 < len(words); {
		if i++; words[i].Is("(") {
			depth++
		} else if words[i].Is(")") {
			depth--
		}
	}

	return i
}

// modernName returns the name that newer servers have for utf8 or one of its collations.
func modernName(name string) string {
	if name == "utf8" || strings.HasPrefix(name, "utf8_") {
		return "utf8mb3" + name[len("utf8"):]
	}

	return name
}

var plainText = regexp.MustCompile(`^[[:ascii:]]*$`)

// essence returns a text that is equal for definitions that mean the same. It leaves out comments and spaces, and
// what a server shows or not depending on its version or on earlier statements.
func essence(words []binlog.Word) string {
	var text strings.Builder
	for i, word := range words {
		next := wordAt(words, i+1)
		switch {
		case word.Is("_utf8mb4", "_utf8mb3", "_utf8", "_latin1", "_ascii", "_cp850") && next.Quote == '\'' && plainText.MatchString(next.Text):
			continue
		case word.Is(";") && i == len(words)-1:
			continue
		case word.Is("SLAVE") && wordAt(words, i-2).Is("DISABLE"):
			word.Text = "REPLICA"
		case word.Quote == 0:
			word.Text = modernName(word.Text)
		}

		text.WriteString(string(word.Quote) + word.Text + "\x00")
	}

	return text.String()
}

func isAlike(a, b string) bool {
	return a == b || essence(binlog.SplitWords(a, "")) == essence(binlog.SplitWords(b, ""))
}

// isAtObject reports whether a statement expects the name of a table or a routine at a word, and not the name of a column.
func isAtObject(words []binlog.Word, i int) bool {
	after := i + 1
	if wordAt(words, after).Is(".") {
		after += 2
	}

	before := i - 1
	for wordAt(words, before).Is("(") {
		before--
	}

	if wordAt(words, before).Is(",") {
		before = findClause(words, before)
	}

	return wordAt(words, after).Is("(", ".") || wordAt(words, after+1).Is("EACH") ||
		wordAt(words, before).Is("FROM", "JOIN", "STRAIGHT_JOIN", "INTO", "UPDATE", "INSERT", "IGNORE", "TRUNCATE", "TABLE", "CALL", "TRIGGER", "EXISTS", "nextval")
}

// findClause returns the index of the keyword or the parenthesis that begins the list with a comma.
func findClause(words []binlog.Word, comma int) int {
	depth := 0
	for i, word := range slices.Backward(words[:comma]) {
		switch {
		case word.Is(")"):
			depth++
		case word.Is("(") && depth > 0:
			depth--
		case depth == 0 && word.Is("(", ";", "FROM", "UPDATE", "TABLE", "SELECT", "SET", "BY", "INTO", "VALUES"):
			if word.Is("INTO") || wordAt(words, i-1).Is("KEY") { // variables, or ON DUPLICATE KEY UPDATE
				return -1
			}

			return i
		}
	}

	return -1
}

// findNamed returns the object with a name that a statement may use.
func (s *side) findNamed(name db.Name) *object {
	for _, kind := range []string{kindTable, kindFunction, kindProcedure, kindTrigger} {
		if found := s.find(objectID{kind, name}); found != nil {
			return found
		}
	}

	return nil
}

// findQualifiers returns the indexes of the words that name one of the side's databases. In shop.owner, shop may also be a
// table or an alias, but only if the statement has that word on its own too.
func (s *side) findQualifiers(words []binlog.Word) (indexes []int) {
	mayBeTable := map[string]bool{"new": true, "old": true}
	for i, word := range words {
		if word.IsName() && !wordAt(words, i+1).Is(".") {
			mayBeTable[strings.ToLower(word.Text)] = true
		}
	}

	for i, word := range words {
		if !word.IsName() || !wordAt(words, i+1).Is(".") || wordAt(words, i-1).Is(".", "@") || s.find(databaseID(word.Text)) == nil {
			continue
		}

		name := db.Name{Schema: word.Text, Table: wordAt(words, i+2).Text}
		if !mayBeTable[strings.ToLower(word.Text)] || wordAt(words, i+3).Is(".") || isAtObject(words, i) && s.findNamed(name) != nil {
			indexes = append(indexes, i)
		}
	}

	return indexes
}

// translate gives the databases in a statement of the source the names that they have in the target.
func (p *planner) translate(statement, mode string) string {
	words := binlog.SplitWords(statement, mode)
	for _, i := range slices.Backward(p.source.findQualifiers(words)) {
		if name := p.source.fold(words[i].Text); p.databases[name] != name {
			statement = statement[:words[i].Start] + mysql.QuoteName(p.databases[name]) + statement[words[i].End:]
		}
	}

	return statement
}

// essenceIn is essence for a statement in a database of the side. Whether it names that database makes no difference.
func (s *side) essenceIn(database, statement, mode string) string {
	words := binlog.SplitWords(statement, mode)
	for _, i := range slices.Backward(s.findQualifiers(words)) {
		if s.fold(words[i].Text) == database {
			words = slices.Delete(words, i, i+2)
		}
	}

	for i := range words {
		if words[i].Quote == '`' {
			words[i].Text = s.fold(words[i].Text)
		}
	}

	return essence(words)
}

// findUsed returns the tables, views and routines that the definition of an object names.
func (s *side) findUsed(o *object) (used []*object) {
	words := binlog.SplitWords(o.create, o.mode)
	for i, word := range words {
		if !word.IsName() || wordAt(words, i-1).Is(".") {
			continue
		}

		name := db.Name{Schema: o.Schema, Table: word.Text}
		if wordAt(words, i+1).Is(".") {
			name = db.Name{Schema: word.Text, Table: wordAt(words, i+2).Text}
		}

		if found := s.findNamed(name); found != nil && found != o && found.kind != kindTrigger && !slices.Contains(used, found) && isAtObject(words, i) {
			used = append(used, found)
		}
	}

	return used
}

// definer returns the account as which an object runs, or "".
func (o *object) definer() string {
	words := binlog.SplitWords(o.create, o.mode)
	if i := indexOf(words, "DEFINER"); i >= 0 && wordAt(words, i+1).Is("=") {
		return parseAccount(words[i+2:])
	}

	return ""
}

// differingLines leaves out the lines with which two texts both begin or end.
func differingLines(source, target string) (string, string) {
	a, b := strings.Split(source, "\n"), strings.Split(target, "\n")
	for min(len(a), len(b)) > 1 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}

	for min(len(a), len(b)) > 1 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}

	return strings.Join(a, "\n"), strings.Join(b, "\n")
}
