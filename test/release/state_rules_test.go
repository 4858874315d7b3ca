//go:build servers

package release

// Each sync with rules has one table, whose name says what the rules do.
var ruleSyncs = []struct {
	table string
	// first has the flags of the first run, and later those of the second.
	first, later []string
	hook         string
}{
	{table: "hashed", first: []string{"--mask", "hashed.id=hash", "--mask", "*.note=hash", "--where", "hashed: id % 2 == 0"}},
	{table: "nulled_in_copy", first: []string{"--mask", "nulled_in_copy.price=null"}, hook: "sync.after-range"},
	// 62022a7 remembers masks and filters, but no exclusions.
	{table: "narrowed", first: []string{"--exclude-columns", "narrowed.price"}, later: []string{"--exclude-columns", "narrowed.price"}},
	{table: "mixed", first: []string{"--exclude-columns", "mixed.price", "--mask", "mixed.id=hash"}, later: []string{"--exclude-columns", "mixed.price"}},
}

const maskKey = "MQB_MASK_KEY=000102030405060708090a0b0c0d0e0f"

// The stored rules must apply to later rows, and give the same hashes.
func ruleScenarios() []scenario {
	return []scenario{
		logReaders{source: "WAL", target: "POSTGRES"}.ruleScenario("masks-postgres"),
		logReaders{source: "BINLOG", target: "MYSQL"}.ruleScenario("masks-mysql"),
	}
}

func (l logReaders) ruleScenario(name string) scenario {
	readable := len(ruleSyncs) - 1 // one has hashed notes
	return scenario{name: name, uses: "$" + l.source + " $" + l.target, begin: l.beginRules, resume: l.resumeRules, copies: readable}
}

func (l logReaders) beginRules(s *site) {
	source := s.servers[l.source].(loggedServer)
	for _, sync := range ruleSyncs {
		source.insert(s.t, sync.table, 1, firstRecords)
		if args := append(l.drainArgs(s, sync.table), sync.first...); sync.hook == "" {
			s.ctl(0, []string{maskKey}, args...)
		} else {
			s.ctl(-1, append(killAt(sync.hook), maskKey), args...)
		}

		source.insert(s.t, sync.table, firstRecords+1, allRecords)
	}
}

func (l logReaders) resumeRules(s *site, results fixture) {
	for _, sync := range ruleSyncs {
		s.ctl(0, []string{maskKey}, append(l.drainArgs(s, sync.table), sync.later...)...)
		results[sync.table] = []byte(s.servers[l.target].(syncTarget).rows(s.t, sync.table))
	}
}
