//go:build servers

package rows_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// numberColumn numbers the rows. It is not the key and never changes, so the test finds rows by it.
const numberColumn = "n"

type column struct {
	// id is the start of the name. No other name contains it.
	id, name  string
	typ       *columnType
	isNotNull bool
}

// table is a source table with its history.
type table struct {
	name    string
	columns []*column
	key     []*column
	// isKeyDescending reverses the last part of the key, where a product can do that.
	isKeyDescending bool
	// logsOldRows is PostgreSQL's REPLICA IDENTITY FULL.
	logsOldRows bool
	batchSize   int
	// The changes before the first run of the routes, during it, and before the second run.
	before, during, between []change
	// unfit has the rows with a value that an output may refuse. They are never updated, and the value is never in the key.
	// TestWhatTheRandomTablesLeaveOut pins both.
	unfit map[int]unfitValue
}

type unfitValue struct {
	column *column
	sample sample
}

type operation int

const (
	opInsert operation = iota
	opUpdate
	opDelete
	opTruncate
)

// change is one statement. It does nothing if its row is missing, or if its key is taken.
type change struct {
	op      operation
	number  int
	columns []*column
	values  []sample
	// commits ends the transaction after the change.
	commits bool
}

// generator makes a table of one product for some outputs.
type generator struct {
	*rand.Rand
	*table
	source *system
	// others are the outputs, without the product of the source.
	others  product
	number  *column
	large   *column
	lastRow int
	// hasNulls is false while the first rows of a collection are made, since outputs take their types from them.
	// TestInferredTypesAreCorrectedByLateRows pins a column that begins without values.
	hasNulls bool
}

func newGenerator(r *rand.Rand, name string, source *system, outputs []output) *generator {
	g := &generator{Rand: r, table: &table{name: name, unfit: map[int]unfitValue{}}, source: source, hasNulls: source.product != mongoDB}
	for _, out := range outputs {
		g.others |= out.system.product &^ source.product
	}

	g.number = &column{id: numberColumn, name: numberColumn, typ: source.numberType, isNotNull: true}
	g.columns = []*column{g.number}
	return g
}

func (g *generator) addColumn(typ *columnType, suffix string) *column {
	id := fmt.Sprintf("c%03d", len(g.columns))
	added := &column{id: id, name: id + suffix, typ: typ, isNotNull: typ.refusesNull}
	g.columns = append(g.columns, added)
	return added
}

func (g *generator) addKey(typ *columnType) {
	added := g.addColumn(typ, "")
	added.isNotNull = true
	if g.source.product == mongoDB {
		added.id, added.name = "_id", "_id"
	}

	g.key = append(g.key, added)
}

func (g *generator) isUnfit(s sample) bool { return s.limit != nil && s.limit.refusedBy&g.others != 0 }

// samplesOf returns the values of a type that all outputs must take, and the others.
func (g *generator) samplesOf(typ *columnType) (fit, unfit []sample) {
	for _, s := range typ.samples {
		if g.isUnfit(s) {
			unfit = append(unfit, s)
		} else {
			fit = append(fit, s)
		}
	}

	return fit, unfit
}

// insert returns a new row with the values of valueOf. odd replaces one of them, unless it is zero.
func (g *generator) insert(valueOf func(*column) sample, odd unfitValue) change {
	g.lastRow++
	if odd.column != nil {
		g.unfit[g.lastRow] = odd
	}

	inserted := change{op: opInsert, number: g.lastRow, columns: g.columns}
	for _, c := range g.columns {
		switch {
		case c == odd.column:
			inserted.values = append(inserted.values, odd.sample)
		case c.typ == g.source.numberType:
			inserted.values = append(inserted.values, sample{text: fmt.Sprint(g.lastRow), isPresent: true})
		default:
			inserted.values = append(inserted.values, valueOf(c))
		}
	}

	return inserted
}

// tableOfAllValues has a column of each type. Each of their values is inserted before each run.
func tableOfAllValues(name string, source *system, outputs []output) *table {
	g := newGenerator(nil, name, source, outputs)
	g.batchSize = 1024
	g.addKey(source.numberType)
	for _, typ := range source.types {
		g.addColumn(typ, "")
	}

	for _, changes := range []*[]change{&g.before, &g.between} {
		nextValue := func(c *column) sample {
			fit, _ := g.samplesOf(c.typ)
			return fit[g.lastRow%len(fit)]
		}

		longest := slices.MaxFunc(source.types, func(a, b *columnType) int { return len(a.samples) - len(b.samples) })
		for range longest.samples {
			*changes = append(*changes, g.insert(nextValue, unfitValue{}))
		}

		// Such values in the first rows would widen the created columns, which the page of types shows.
		// TestWhatTheRandomTablesLeaveOut pins that.
		if changes == &g.before && source.product&(sqlite|clickHouse) != 0 {
			continue
		}

		for _, c := range g.columns {
			_, unfit := g.samplesOf(c.typ)
			for _, s := range unfit {
				*changes = append(*changes, g.insert(nextValue, unfitValue{c, s}))
			}
		}
	}

	g.between = append(g.between, g.insert(func(c *column) sample {
		if c.isNotNull {
			return c.typ.samples[0]
		}

		return sample{}
	}, unfitValue{}))

	return g.table
}

// randomTable has a random key and random changes. Half of the tables have all types, the others a few.
func randomTable(r *rand.Rand, name string, in input, outputs []output) *table {
	g := newGenerator(r, name, in.system, outputs)
	g.batchSize, g.isKeyDescending, g.logsOldRows = 1+r.IntN(5), r.IntN(5) == 0, r.IntN(4) == 0
	g.addRandomColumns()

	for range 8 + r.IntN(12) {
		g.before = append(g.before, g.randomInsert())
	}

	// These tables of ClickHouse only append. TestChangesEndAsAFreshCopy sends changes to those that replace rows.
	onlyInserts := !in.readsChanges || slices.ContainsFunc(outputs, func(out output) bool { return out.system.product == clickHouse })
	if in.readsChanges && r.IntN(3) == 0 {
		g.during = g.randomChanges(onlyInserts)
	}

	g.hasNulls = true
	g.between = g.randomChanges(onlyInserts)
	return g.table
}

func (g *generator) addRandomColumns() {
	keyTypes := slices.DeleteFunc(slices.Clone(g.source.types), func(typ *columnType) bool {
		// In MongoDB, an array can't identify a document, as TestWhatTheRandomTablesLeaveOut pins.
		hasArrays := typ.name == "jsonb" || strings.HasSuffix(typ.name, "[]")
		return !typ.canBeKey || hasArrays && g.others&mongoDB != 0
	})
	for range 1 + g.IntN(g.source.longestKey) {
		g.addKey(pick(g.Rand, keyTypes...))
	}

	// ClickHouse lets keys repeat, so outputs need the number to tell the rows apart.
	if g.source.product == clickHouse {
		g.key = append(g.key, g.number)
	}

	order := g.Perm(len(g.source.types))
	if g.IntN(2) == 0 {
		order = order[:1+g.IntN(12)]
	}

	for _, i := range order {
		added := g.addColumn(g.source.types[i], pick(g.Rand, "", "", "", " Größe", "-X"))
		added.isNotNull = added.isNotNull || g.IntN(8) == 0
	}

	g.large = g.addColumn(g.source.largeType, "")
	g.Shuffle(len(g.columns), func(i, j int) { g.columns[i], g.columns[j] = g.columns[j], g.columns[i] })
}

func (g *generator) randomValue(c *column) sample {
	switch {
	case !c.isNotNull && g.hasNulls && g.IntN(8) == 0:
		return sample{}
	case c == g.large:
		// PostgreSQL can't compress this, so it stores it apart and leaves it out of updates.
		return sample{text: randomHex(1, 1)(g.Rand) + randomHex(0, 4000)(g.Rand), isPresent: true}
	case c.typ.random != nil && g.IntN(3) == 0:
		return sample{text: c.typ.random(g.Rand), isPresent: true}
	}

	fit, _ := g.samplesOf(c.typ)
	return pick(g.Rand, fit...)
}

// randomInsert gives every sixth row a value that an output may refuse, but never in the key.
func (g *generator) randomInsert() change {
	var odd []unfitValue
	if g.lastRow%6 == 5 {
		for _, c := range g.columns {
			if _, unfit := g.samplesOf(c.typ); len(unfit) > 0 && !slices.Contains(g.key, c) {
				odd = append(odd, unfitValue{c, pick(g.Rand, unfit...)})
			}
		}
	}

	if len(odd) == 0 {
		return g.insert(g.randomValue, unfitValue{})
	}

	return g.insert(g.randomValue, pick(g.Rand, odd...))
}

func (g *generator) randomChanges(onlyInserts bool) (changes []change) {
	truncateAt := g.IntN(40)
	for i := range 12 + g.IntN(12) {
		number, choice := 1+g.IntN(g.lastRow), g.IntN(10)
		_, isUnfit := g.unfit[number]

		var next change
		switch {
		case onlyInserts || choice < 3:
			next = g.randomInsert()
		case i == truncateAt:
			next = change{op: opTruncate}
		case choice < 5 || isUnfit:
			next = change{op: opDelete, number: number}
		default:
			next = g.randomUpdate(number, choice < 7)
		}

		next.commits = g.IntN(4) == 0
		changes = append(changes, next)
	}

	// The table must not end empty.
	last := g.insert(g.randomValue, unfitValue{})
	return append(changes, last)
}

func (g *generator) randomUpdate(number int, changesKey bool) change {
	update := change{op: opUpdate, number: number}
	certain := g.large
	if changesKey {
		certain = pick(g.Rand, g.key...)
	}

	for _, c := range g.columns {
		isKey := slices.Contains(g.key, c)
		if c != g.number && (changesKey || !isKey) && (g.IntN(4) == 0 || changesKey && c == certain) {
			update.columns = append(update.columns, c)
		}
	}

	if len(update.columns) == 0 {
		update.columns = []*column{certain}
	}

	for _, c := range update.columns {
		update.values = append(update.values, g.randomValue(c))
	}

	return update
}
