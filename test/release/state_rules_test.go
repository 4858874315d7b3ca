//go:build servers

package release

// ruleSync has one table, whose name says what its rules do.
type ruleSync struct {
	table string
	// first has the flags of the first run, and later those of the second.
	first, later []string
	hook         string
}

var maskSyncs = []ruleSync{
	{table: "hashed", first: []string{"--mask", "hashed.id=hash", "--mask", "*.note=hash", "--where", "hashed: id % 2 == 0"}},
	{table: "nulled_in_copy", first: []string{"--mask", "nulled_in_copy.price=null"}, hook: "sync.after-range"},
	// 62022a7 remembers masks and filters, but no exclusions.
	{table: "narrowed", first: []string{"--exclude-columns", "narrowed.price"}, later: []string{"--exclude-columns", "narrowed.price"}},
	{table: "mixed", first: []string{"--exclude-columns", "mixed.price", "--mask", "mixed.id=hash"}, later: []string{"--exclude-columns", "mixed.price"}},
}

// exclusionSyncs have the formats 3 and 4. Their later runs name no rule.
var exclusionSyncs = []ruleSync{
	{table: "remembered", first: []string{"--exclude-columns", "remembered.price"}},
	{table: "excluded_in_copy", first: []string{"--exclude-columns", "excluded_in_copy.price"}, hook: "sync.after-range"},
	{table: "constant", first: []string{"--mask", "constant.price=const:9.99"}},
	{table: "addressed", first: []string{"--mask", "addressed.note=email"}},
}

const maskKey = "MQB_MASK_KEY=000102030405060708090a0b0c0d0e0f"

// The stored rules must apply to later rows, and give the same hashes.
func ruleScenarios() []scenario {
	return []scenario{
		logReaders{source: "WAL", target: "POSTGRES"}.ruleScenario("masks-postgres", maskSyncs),
		logReaders{source: "BINLOG", target: "MYSQL"}.ruleScenario("masks-mysql", maskSyncs),
		logReaders{source: "BINLOG", target: "MYSQL"}.ruleScenario("exclusions-mysql", exclusionSyncs, `"format":3`, `"format":4`),
	}
}

func (l logReaders) ruleScenario(name string, syncs []ruleSync, stores ...string) scenario {
	readable := len(syncs) - 1 // one has masked notes
	return scenario{
		name: name, uses: "$" + l.source + " $" + l.target, stores: stores, copies: readable,
		begin:  func(s *site) { l.beginRules(s, syncs) },
		resume: func(s *site, results fixture) { l.resumeRules(s, syncs, results) },
	}
}

func (l logReaders) beginRules(s *site, syncs []ruleSync) {
	source := s.servers[l.source].(loggedServer)
	for _, sync := range syncs {
		source.insert(s.t, sync.table, 1, firstRecords)
		if args := append(l.drainArgs(s, sync.table), sync.first...); sync.hook == "" {
			s.ctl(0, []string{maskKey}, args...)
		} else {
			s.ctl(-1, append(killAt(sync.hook), maskKey), args...)
		}

		source.insert(s.t, sync.table, firstRecords+1, allRecords)
	}
}

func (l logReaders) resumeRules(s *site, syncs []ruleSync, results fixture) {
	for _, sync := range syncs {
		s.ctl(0, []string{maskKey}, append(l.drainArgs(s, sync.table), sync.later...)...)
		results[sync.table] = []byte(s.servers[l.target].(syncTarget).rows(s.t, sync.table))
	}
}
