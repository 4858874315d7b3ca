package mysqlschema

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

const (
	allPrivileges = "ALL PRIVILEGES"
	grantOption   = "GRANT OPTION"
)

// right is a privilege, perhaps for only one column. isRevoked takes a privilege on the server away for one database.
type right struct {
	name, column string
	isRevoked    bool
}

// grant is a line of SHOW GRANTS. The name of its database is a pattern, unless it is on an object inside.
type grant struct {
	account string
	on      objectID
	rights  []right
}

func (g grant) has(wanted right) bool {
	return slices.Contains(g.rights, wanted) || wanted.name != grantOption && !wanted.isRevoked && slices.Contains(g.rights, right{name: allPrivileges})
}

// privileges are the rights on one server.
type privileges struct {
	// own has the rights of the sync's user and its roles, by the key of the object.
	own map[objectID][]right
	// grants has the rights of all accounts, by key and account. It is nil if the server hides them.
	grants map[objectID]map[string]grant
}

func quoteAccount(user, host string) string {
	if host == "" { // a role of MariaDB
		return mysql.QuoteName(user)
	}

	return mysql.QuoteName(user) + "@" + mysql.QuoteName(host)
}

// parseAccount reads the account at the start of some words.
func parseAccount(words []binlog.Word) string {
	if wordAt(words, 1).Is("@") {
		return quoteAccount(words[0].Text, wordAt(words, 2).Text)
	}

	return quoteAccount(wordAt(words, 0).Text, "")
}

// parseGrant returns false for other lines, such as one that grants a role.
func parseGrant(line string) (grant, bool) {
	words := binlog.SplitWords(line, "")
	on, to := indexOf(words, "ON"), indexOf(words, "TO", "FROM")
	if on < 1 || to < on+4 || !words[to-2].Is(".") {
		return grant{}, false
	}

	parsed := grant{account: parseAccount(words[to+1:]), rights: parseRights(words[1:on], words[0].Is("REVOKE"))}
	if indexOf(words[to:], "OPTION") >= 0 {
		parsed.rights = append(parsed.rights, right{name: grantOption})
	}

	switch name := (db.Name{Schema: words[to-3].Text, Table: words[to-1].Text}); {
	case words[to-3].Is("*"):
	case words[to-1].Is("*"):
		parsed.on = databaseID(name.Schema)
	case to == on+4:
		parsed.on = objectID{kindTable, name}
	default:
		parsed.on = objectID{line[words[on+1].Start:words[to-4].End], name}
	}

	return parsed, true
}

// parseRights reads a list such as SELECT (`a`, `b`), SHOW VIEW.
func parseRights(words []binlog.Word, isRevoked bool) (rights []right) {
	name, isInColumns := "", false
	for _, word := range append(slices.Clone(words), binlog.Word{Text: ","}) {
		switch {
		case word.Is("("):
			isInColumns = true
		case word.Is(")"):
			name, isInColumns = "", false
		case word.Is(",") && isInColumns:
		case isInColumns:
			rights = append(rights, right{name: name, column: word.Text})
		case !word.Is(","):
			name = strings.TrimSpace(name + " " + word.Text)
		case name != "" && name != "USAGE":
			rights, name = append(rights, right{name: name, isRevoked: isRevoked}), ""
		}
	}

	return rights
}

func (s *side) readPrivileges(ctx context.Context, databases []string) error {
	own := map[objectID]map[string]grant{}
	if err := s.showGrants(ctx, "", append(slices.Clone(databases), "mysql"), own); err != nil && !isHidden(err) {
		return err
	}

	s.own = map[objectID][]right{}
	for key, byAccount := range own {
		for _, held := range byAccount {
			s.own[key] = append(s.own[key], held.rights...)
		}
	}

	if !s.may("SELECT", databaseID("mysql")) {
		return nil
	}

	var user, host string
	var accounts []string
	err := sqlrows.Query(ctx, s.conn, "SELECT user, host FROM mysql.user").Each([]any{&user, &host}, func() {
		if !s.provider.IsOwnUser(user) {
			accounts = append(accounts, quoteAccount(user, host))
		}
	})

	s.grants = map[objectID]map[string]grant{}
	for i := 0; err == nil && i < len(accounts); i++ {
		const codeNoSuchAccount = 1141
		if err = s.showGrants(ctx, " FOR "+accounts[i], databases, s.grants); mysql.Code(err) == codeNoSuchAccount {
			err = nil
		}
	}

	if isHidden(err) {
		s.grants, err = nil, nil
	}

	return err
}

// showGrants adds the grants on the server, and those that concern some databases.
func (s *side) showGrants(ctx context.Context, clause string, databases []string, grants map[objectID]map[string]grant) error {
	add := func(id objectID, added grant) {
		key := s.key(id)
		if grants[key] == nil {
			grants[key] = map[string]grant{}
		}

		// Of several patterns for a database, the server applies only the most specific one.
		if earlier, ok := grants[key][added.account]; ok && earlier.on == added.on {
			added.rights = append(earlier.rights, slices.DeleteFunc(slices.Clone(added.rights), earlier.has)...)
		} else if ok && strings.IndexByte(earlier.on.Schema+" %", '%') >= strings.IndexByte(added.on.Schema+" %", '%') {
			return
		}

		grants[key][added.account] = added
	}

	var line string
	return sqlrows.Query(ctx, s.conn, "SHOW GRANTS"+clause).Each([]any{&line}, func() {
		switch parsed, ok := parseGrant(line); {
		case !ok:
		case parsed.on.kind == kindDatabase:
			for _, database := range s.matching(parsed.on.Schema, databases) {
				add(databaseID(database), parsed)
			}
		case parsed.on == objectID{} || slices.Contains(databases, s.fold(parsed.on.Schema)):
			add(parsed.on, parsed)
		}
	})
}

// likeToRegexp translates a pattern after regexp.QuoteMeta.
var likeToRegexp = strings.NewReplacer(`\\\\`, `\\`, `\\_`, "_", `\\%`, "%", "_", ".", "%", ".*")

// matching returns the databases that a grant names.
func (s *side) matching(pattern string, databases []string) []string {
	if pattern = regexp.QuoteMeta(s.fold(pattern)); !s.isOn("partial_revokes") {
		pattern = likeToRegexp.Replace(pattern)
	}

	matcher, err := regexp.Compile("^" + pattern + "$")
	return slices.DeleteFunc(slices.Clone(databases), func(database string) bool { return err != nil || !matcher.MatchString(database) })
}

// may reports whether the sync's user has a privilege on an object, on its database or on the server.
func (s *side) may(privilege string, id objectID) bool {
	has := func(on objectID, isRevoked bool) bool {
		return grant{rights: s.own[s.key(on)]}.has(right{name: privilege, isRevoked: isRevoked})
	}

	database := databaseID(id.Schema)
	return has(id, false) || has(database, false) || has(objectID{}, false) && !has(database, true)
}
