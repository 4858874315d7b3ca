package mysqlschema

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// neutralValues has the options that a plan sets, with the value that removes each. The others depend on the server's
// files or keys, such as TABLESPACE and ENCRYPTION.
var neutralValues = map[string]string{
	"ENGINE": "InnoDB", "COMMENT": "''", "ROW_FORMAT": "DEFAULT", "KEY_BLOCK_SIZE": "0", "COMPRESSION": "''", "AUTOEXTEND_SIZE": "0",
	"STATS_PERSISTENT": "DEFAULT", "STATS_AUTO_RECALC": "DEFAULT", "STATS_SAMPLE_PAGES": "DEFAULT",
	"MIN_ROWS": "0", "MAX_ROWS": "0", "AVG_ROW_LENGTH": "0", "PACK_KEYS": "DEFAULT", "CHECKSUM": "0", "DELAY_KEY_WRITE": "0",
	"PAGE_CHECKSUM": "DEFAULT", "TRANSACTIONAL": "DEFAULT", "PAGE_COMPRESSED": "DEFAULT", "PAGE_COMPRESSION_LEVEL": "DEFAULT",
}

// parseOptions returns the text of each option of a table by its name, except those that binlog.Definition has.
func parseOptions(text string) map[string]string {
	options := map[string]string{}
	for words := binlog.SplitWords(text, ""); len(words) > 0; {
		last := indexOf(words, "=", "TABLESPACE", "STORAGE") + 1
		if last == 0 || last == len(words) {
			last = len(words) - 1
		}

		option := text[words[0].Start:words[last].End]
		if name, _, _ := strings.Cut(option, "="); !words[0].Is("DEFAULT", "COLLATE", "AUTO_INCREMENT") && option != "ENCRYPTION='N'" {
			options[strings.ToUpper(strings.ReplaceAll(name, "`", ""))] = option
		}

		words = words[last+1:]
	}

	return options
}

func (t *tablePlan) unsupported(feature string) obstacle {
	return refusal(fmt.Sprintf("table %s has %s, which mqb doesn't copy", t.from.Name, feature), "-- Create or alter the table in the target by hand, or leave it out.")
}

func (t *tablePlan) compareOptions() {
	t.compareCharset()

	wanted, existing := parseOptions(t.wanted.Options), parseOptions(t.existing.Options)
	if !t.IsFull { // the sync spells out this default
		const name, usual = "ROW_FORMAT", "ROW_FORMAT=DYNAMIC"
		wanted[name], existing[name] = cmp.Or(wanted[name], usual), cmp.Or(existing[name], usual)
	}

	var clauses, undo []string
	for _, name := range sortedKeys(wanted, existing) {
		neutral, isSupported := neutralValues[name]
		clause := cmp.Or(wanted[name], name+"="+neutral)
		if wanted[name] != existing[name] && t.differs("option "+name, wanted[name], existing[name], t.unsupported(clause).when(!isSupported && wanted[name] != ""),
			leftToUser("-- Remove it by hand, unless you want it.").when(!isSupported && wanted[name] == ""), t.byHand(clause).when(!t.IsFull)) {
			clauses, undo = append(clauses, clause), append(undo, cmp.Or(existing[name], name+"="+neutral))
		}
	}

	// The sync needs transactions until its end. The other options may need the new engine.
	if partitioning := t.comparePartitioning(); slices.Contains(clauses, wanted["ENGINE"]) {
		t.Steps = append(t.Steps, db.Step{Statement: t.alterTable(t.name, clauses, partitioning), IsFinal: true, Undo: t.alterTable(t.name, undo, "")})
	} else {
		t.clauses, t.partitioning = append(t.clauses, clauses...), partitioning
	}
}

func sortedKeys[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// compareCharset always plans its change, since the text of a column leaves out the character set of its table.
func (t *tablePlan) compareCharset() {
	if t.wanted.collation != t.existing.collation && t.differs("the character set", charsetClause(t.wanted), charsetClause(t.existing)) {
		t.clauses = append(t.clauses, charsetClause(t.wanted))
	}
}

func charsetClause(of *table) string {
	return strings.TrimSuffix("DEFAULT CHARACTER SET "+of.Charset+" COLLATE "+of.Collation, " COLLATE ")
}

// comparePartitioning returns the clause that ends the statement, or "".
func (t *tablePlan) comparePartitioning() string {
	wanted, existing := strings.TrimSpace(t.wanted.Partitioning), strings.TrimSpace(t.existing.Partitioning)
	if isAlike(wanted, existing) {
		return ""
	}

	clause, words := cmp.Or(wanted, "REMOVE PARTITIONING"), binlog.SplitWords(wanted, "")
	isLeftOut := func(word binlog.Word) bool {
		return t.wanted.Find(binlog.ItemColumn, word.Text) != nil && t.isLeftOut(word.Text)
	}
	if !t.differs("the partitioning", wanted, existing, needsLeftOut.when(slices.ContainsFunc(words, isLeftOut)), t.byHand(clause).when(!t.IsFull || wanted == ""),
		t.unsupported("partitions in other directories").when(indexOf(words, "DIRECTORY") >= 0)) {
		return ""
	}

	return clause
}

// copyCounter keeps the target from using the ids of deleted rows again. An early counter may be ahead instead, if the
// source has replaced the table.
func (t *tablePlan) copyCounter() {
	wanted, _ := strconv.ParseUint(t.wanted.AutoIncrement, 10, 64)
	existing, _ := strconv.ParseUint(t.existing.AutoIncrement, 10, 64)
	if wanted > existing || wanted < existing && slices.ContainsFunc(t.existing.Items, t.existing.isEarly) {
		t.clauses = append(t.clauses, fmt.Sprintf("AUTO_INCREMENT = %d", max(wanted, 1)))
	}
}
