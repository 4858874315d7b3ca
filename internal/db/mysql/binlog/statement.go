package binlog

import (
	"slices"
	"strings"

	"github.com/go-mysql-org/go-mysql/replication"
)

// Name is the name of a table. Without Table, it stands for all tables of the schema.
type Name struct{ Schema, Table string }

func (n Name) String() string { return strings.TrimSuffix(n.Schema+"."+n.Table, ".") }

// Statement is what a statement in the log means for a reader of rows.
type Statement struct {
	// Verb is the first word, in capitals, or XA and the second one.
	Verb string
	// XID names the transaction of an XA statement.
	XID string
	// Savepoint is the one that the statement sets or returns to.
	Savepoint string
	// Effects are in the order in which they happen.
	Effects []Effect
	// Alteration has the details of ALTER TABLE, CREATE INDEX and DROP INDEX. It is nil for other statements.
	Alteration *Alteration
	// IsConditional is set for CREATE TABLE IF NOT EXISTS, which may be logged although the table exists.
	IsConditional bool
}

// Purges reports whether the statement's Rewrite only empties some named partitions.
func (s *Statement) Purges() bool {
	return s.Alteration != nil && len(s.Alteration.Partitioning.Purged) > 0
}

// Effect is something that happens to a table, and for which the log has no rows.
type Effect struct {
	Kind  EffectKind
	Table Name
}

// EffectKind says what happens to a table.
type EffectKind int

// The kinds of effects.
const (
	Write    EffectKind = iota // rows are changed with binlog_format = STATEMENT
	Truncate                   // all rows are deleted
	Create                     // an empty table gets the name, unless one has it already
	Drop                       // the name loses its table, also by a RENAME
	Arrive                     // a table with rows gets the name
	Rewrite                    // rows come or go, such as those of a partition
	Alter                      // columns come or get other types
)

// Session has the settings that decide how a statement is read.
type Session struct {
	// Collation is the number of a collation of the statement's character set, or 0.
	Collation uint64
	// IsStrict means that a statement fails if a value doesn't fit.
	IsStrict              bool
	ansiQuotes, noEscapes bool
	// mayHaveEmptyNull is EMPTY_STRING_IS_NULL in MariaDB. MySQL uses its bit for something else.
	mayHaveEmptyNull bool
}

// ParseSession reads the status variables of a statement. Those that matter here come first.
func ParseSession(variables []byte) (session Session) {
	const flags, sqlMode, autoIncrement, charsets, catalog = 0, 1, 3, 4, 6
	for in := (input{rest: variables}); len(in.rest) > 0; {
		switch in.little(1) {
		case flags, autoIncrement:
			in.take(4)
		case sqlMode:
			mode := in.little(8)
			session.ansiQuotes, session.noEscapes = mode&(1<<2) != 0, mode&(1<<20) != 0
			session.IsStrict, session.mayHaveEmptyNull = mode&(3<<21) != 0, mode&(1<<32) != 0
		case catalog:
			in.take(int(in.little(1)))
		case charsets:
			session.Collation = in.little(2)
			return session
		default:
			return session
		}
	}

	return session
}

// LoadStatement returns the LOAD DATA statement of an event, which go-mysql leaves out. The event's
// checksum may follow the text.
func LoadStatement(event *replication.ExecuteLoadQueryEvent, raw []byte) *replication.QueryEvent {
	const beforeVariables = replication.EventHeaderSize + 26
	in := input{rest: raw}
	in.take(beforeVariables)
	variables, schema := in.take(int(event.StatusVars)), in.take(int(event.SchemaLength))
	in.take(1)
	return &replication.QueryEvent{StatusVars: variables, Schema: schema, Query: in.rest}
}

// ParseStatement reads a statement in UTF-8 that a server has run in a schema.
func ParseStatement(query, schema string, session Session) Statement {
	p := &parser{tokens: tokenize(query, session), schema: schema, session: session}
	switch {
	case p.accept("SET", "STATEMENT"):
		p.skipTo("FOR")
		p.next()
	case p.accept("ANALYZE"), p.peek().is("WITH"):
		p.skipTo("INSERT", "REPLACE", "UPDATE", "DELETE", "TABLE")
	}

	statement := Statement{Verb: strings.ToUpper(p.next().text)}
	switch statement.Verb {
	case "XA":
		if words := strings.Fields(query); len(words) > 2 { // the server writes them in one form
			statement.Verb, statement.XID = "XA "+words[1], words[2]
		}
	case "SAVEPOINT":
		statement.Savepoint = p.next().text
	case "ROLLBACK":
		if p.skipTo("TO") {
			statement.Savepoint = p.tokens[len(p.tokens)-1].text
		}
	case "INSERT", "REPLACE":
		p.skipAny("LOW_PRIORITY", "DELAYED", "HIGH_PRIORITY", "IGNORE", "INTO")
		p.add(Write, p.table())
	case "LOAD":
		if p.skipTo("INTO") && p.accept("INTO", "TABLE") {
			p.add(Write, p.table())
		}
	case "UPDATE":
		p.parseUpdate()
	case "DELETE":
		p.parseDelete()
	case "SELECT", "DO": // the call of a function that has changed some tables
		p.add(Write, Name{Schema: p.table().Schema})
	case "TRUNCATE":
		p.accept("TABLE")
		p.add(Truncate, p.table())
	case "CREATE":
		p.parseCreate()
	case "DROP":
		p.parseDrop()
	case "RENAME":
		p.parseRename()
	case "ALTER":
		p.parseAlter()
	}

	statement.Effects, statement.Alteration, statement.IsConditional = p.effects, p.alteration, p.isConditional
	return statement
}

func (p *parser) add(kind EffectKind, table Name) { p.effects = append(p.effects, Effect{kind, table}) }

// reference is a table that a statement reads or changes.
type reference struct {
	table Name
	alias string // or the table's name
}

var afterTable = []string{
	"SET", "WHERE", "ORDER", "LIMIT", "RETURNING", "USING", "ON", "JOIN", "STRAIGHT_JOIN", "INNER", "CROSS", "LEFT", "RIGHT",
	"NATURAL", "USE", "FORCE", "IGNORE", "FOR",
}

// references reads a list of tables and joins, up to one of some keywords.
func (p *parser) references(until ...string) (found []reference) {
	for len(p.tokens) > 0 && !p.peek().is(until...) {
		for len(p.tokens) > 1 && p.peek().is("(") && !p.tokens[1].is("SELECT", "WITH", "VALUES", "TABLE") {
			p.next()
		}

		if table := p.table(); table.Table != "" {
			if p.accept("PARTITION") {
				p.skip()
			}

			alias := table.Table
			if p.accept("AS") || p.peek().isName() && !p.peek().is(afterTable...) {
				alias = p.next().text
			}

			found = append(found, reference{table, alias})
		}

		if p.skipTo(append([]string{",", "JOIN", "STRAIGHT_JOIN"}, until...)...) && !p.peek().is(until...) {
			p.next()
		}
	}

	return found
}

// addWrites adds the tables with an alias. If there is none, each table may be meant.
func (p *parser) addWrites(tables []reference, alias string) {
	isMeant := func(table reference) bool { return strings.EqualFold(table.alias, alias) }
	isKnown := slices.ContainsFunc(tables, isMeant)
	for _, table := range tables {
		if effect := (Effect{Write, table.table}); (!isKnown || isMeant(table)) && !slices.Contains(p.effects, effect) {
			p.effects = append(p.effects, effect)
		}
	}
}

func (p *parser) parseUpdate() {
	p.skipAny("LOW_PRIORITY", "IGNORE")
	tables := p.references("SET")
	for p.next().is("SET", ",") {
		alias := ""
		if column := p.path(); len(column) > 1 {
			alias = column[len(column)-2]
		}

		p.addWrites(tables, alias)
		p.skipTo(",", "WHERE", "ORDER")
	}
}

func (p *parser) parseDelete() {
	p.skipAny("LOW_PRIORITY", "QUICK", "IGNORE", "HISTORY", "FROM")
	targets := p.references("FROM", "USING", "WHERE", "ORDER", "RETURNING")
	tables := targets
	if p.next().is("FROM", "USING") {
		tables = p.references("WHERE")
	}

	for _, target := range targets {
		p.addWrites(tables, target.alias)
	}
}

func (p *parser) parseCreate() {
	replaces := p.accept("OR", "REPLACE")
	if replaces && (p.accept("DATABASE") || p.accept("SCHEMA")) {
		p.add(Drop, Name{Schema: p.next().text})
	}

	if p.skipAny("UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR"); p.accept("INDEX") {
		p.parseIndex(replaces)
		return
	}

	if !p.accept("TABLE") {
		return
	}

	p.isConditional = p.accept("IF", "NOT", "EXISTS")
	table := p.table()
	if replaces {
		p.add(Drop, table)
	}

	// With binlog_format = ROW, the server logs only the columns, and then the rows.
	if slices.ContainsFunc(p.tokens, func(t token) bool { return t.is("SELECT") }) {
		p.add(Write, table)
	}

	p.add(Create, table)
}

func (p *parser) parseDrop() {
	switch object := p.next(); {
	case object.is("DATABASE", "SCHEMA"):
		p.accept("IF", "EXISTS")
		p.add(Drop, Name{Schema: p.next().text})
	case object.is("TABLE", "TABLES"):
		p.accept("IF", "EXISTS")
		for more := true; more; more = p.accept(",") {
			p.add(Drop, p.table())
		}
	case object.is("INDEX"):
		p.parseIndex(true)
	}
}

// parseIndex reads what follows CREATE INDEX or DROP INDEX.
func (p *parser) parseIndex(isDropped bool) {
	index := p.column()
	p.skipTo("ON")
	p.next()
	if p.alteration = (&Alteration{Table: p.table()}); isDropped {
		p.alteration.dropIndex(index)
	}
}

func (p *parser) parseRename() {
	for more := p.next().is("TABLE", "TABLES"); more; more = p.accept(",") {
		p.accept("IF", "EXISTS")
		from := p.table()
		p.skipTo("TO")
		p.next()
		p.addRename(from, p.table())
	}
}

func (p *parser) addRename(from, to Name) {
	if from != to {
		p.add(Drop, from)
		p.add(Arrive, to)
	}
}

func (p *parser) parseAlter() {
	p.accept("ONLINE")
	dropsDuplicates := p.accept("IGNORE")
	if !p.accept("TABLE") {
		return
	}

	p.accept("IF", "EXISTS")
	table := p.table()
	if dropsDuplicates {
		p.add(Rewrite, table)
	}

	if p.accept("WAIT") || p.peek().is("NOWAIT") {
		p.next()
	}

	p.alteration = &Alteration{Table: table, Partitioning: parsePartitioning(*p)}
	for _, part := range p.list() {
		details := *part
		p.alteration.parsePart(&details)
		part.parseAlteration(table)
		for _, effect := range part.effects {
			if effect.Kind != Alter || !slices.Contains(p.effects, effect) {
				p.effects = append(p.effects, effect)
			}
		}
	}
}

// parseAlteration reads the start of one part of ALTER TABLE.
func (p *parser) parseAlteration(table Name) {
	switch {
	case p.accept("RENAME"):
		if !p.peek().is("COLUMN", "INDEX", "KEY") {
			p.skipAny("TO", "AS", "=")
			p.addRename(table, p.table())
		}
	case p.accept("DROP", "PARTITION"), p.accept("TRUNCATE", "PARTITION"), p.accept("DISCARD"), p.accept("IMPORT"):
		p.add(Rewrite, table)
	case p.accept("EXCHANGE", "PARTITION"), p.accept("CONVERT", "PARTITION"), p.peek().is("CONVERT") && len(p.tokens) > 1 && p.tokens[1].is("TABLE"):
		p.add(Rewrite, table)
		p.skipTo("TABLE")
		p.next()
		p.add(Rewrite, p.table())
	case p.accept("MODIFY"), p.accept("CHANGE"), p.accept("CONVERT"),
		p.accept("ADD") && !p.peek().is("INDEX", "KEY", "UNIQUE", "PRIMARY", "FOREIGN", "FULLTEXT", "SPATIAL", "CONSTRAINT", "CHECK", "PARTITION"):
		p.add(Alter, table)
	}
}

// HasCascade reports whether a CREATE TABLE statement has a foreign key that changes the table's rows.
func HasCascade(create string) bool {
	for p := (&parser{tokens: tokenize(create, Session{})}); len(p.tokens) > 0; p.next() {
		if (p.accept("ON", "DELETE") || p.accept("ON", "UPDATE")) && p.peek().is("CASCADE", "SET") {
			return true
		}
	}

	return false
}
