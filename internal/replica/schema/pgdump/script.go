package pgdump

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/internal/text/sqllex"
)

// Entry is an item of the archive's table of contents.
type Entry struct {
	// Class and OID are the object's address in the source. Class is 0 if the entry only adds to an object, as a comment does.
	Class, OID uint32
	// Type is the archive's word, such as "FK CONSTRAINT".
	Type, Name string
	// Needs has the entries that must come first. For a comment or rights, it begins with the object's own entry, if it has one.
	Needs []*Entry
	// Settings has the assignments that say where and how a relation is stored, if they aren't the defaults.
	Settings []string
	// Statements are cut at each semicolon that ends a line outside of quotes. So a rule or a function may be several, all but
	// the first of which begin with a space or close it. Run them together.
	Statements []string
}

var namePattern = regexp.MustCompile(`^-- Name: (.*); Type: ([A-Z ]+); Schema: `)

// parser reads the output of pg_restore --verbose, since the format of the archive itself is private.
type parser struct {
	entries []*Entry
	byID    map[string]*Entry
	needs   map[*Entry][]string
	// The script sets these before the first entry that needs them.
	tablespace, accessMethod string
}

func parse(script string) ([]*Entry, error) {
	// The first entry takes the settings of the session, which depend on the program's version.
	p := parser{entries: []*Entry{{}}, byID: map[string]*Entry{}, needs: map[*Entry][]string{}}
	for script != "" {
		if line, rest, _ := strings.Cut(script, "\n"); line == "" || line[0] == '\\' || strings.HasPrefix(line, "--") {
			p.addComment(line)
			script = rest
			continue
		}

		end := statementEnd(script)
		if end < 0 {
			return nil, errors.New("the output of pg_restore ends within a statement")
		}

		p.addStatement(script[:end])
		script = script[end+1:]
	}

	for entry, ids := range p.needs {
		for _, id := range ids {
			if needed := p.byID[id]; needed != nil {
				entry.Needs = append(entry.Needs, needed)
			}
		}
	}

	return p.entries[1:], nil
}

func (p *parser) addComment(line string) {
	last := p.entries[len(p.entries)-1]
	if header, ok := strings.CutPrefix(line, "-- TOC entry "); ok {
		var id string
		next := &Entry{}
		_, _ = fmt.Sscanf(header, "%s (class %d OID %d)", &id, &next.Class, &next.OID)
		p.entries, p.byID[id] = append(p.entries, next), next
	} else if ids, ok := strings.CutPrefix(line, "-- Dependencies:"); ok {
		p.needs[last] = strings.Fields(ids)
	} else if match := namePattern.FindStringSubmatch(line); match != nil {
		last.Name, last.Type = match[1], match[2]
		last.Settings = p.settings()
	}
}

func (p *parser) settings() (settings []string) {
	if p.tablespace != "" && p.tablespace != "''" {
		settings = append(settings, "default_tablespace = "+p.tablespace)
	}

	if p.accessMethod != "" && p.accessMethod != `"heap"` {
		settings = append(settings, "default_table_access_method = "+p.accessMethod)
	}

	return settings
}

func (p *parser) addStatement(statement string) {
	if name, ok := strings.CutPrefix(statement, "SET default_tablespace = "); ok {
		p.tablespace = name
	} else if name, ok := strings.CutPrefix(statement, "SET default_table_access_method = "); ok {
		p.accessMethod = name
	} else {
		last := p.entries[len(p.entries)-1]
		last.Statements = append(last.Statements, statement)
	}
}

// statementEnd returns the place of the first semicolon that ends a line outside of quotes, or -1.
func statementEnd(script string) int {
	for token := range sqllex.Postgres.Tokens(script) {
		if strings.HasPrefix(script[token.From:], ";\n") {
			return token.From
		}
	}

	return -1
}
