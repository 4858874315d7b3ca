package mysqlschema

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

// renamingShop moves the database shop, which has a table of that name, to store.
func renamingShop() *planner {
	source := &side{objects: map[objectID]*object{}}
	for _, id := range []objectID{databaseID("shop"), {kindTable, db.Name{Schema: "shop", Table: "shop"}}, {kindTable, db.Name{Schema: "shop", Table: "owner"}}} {
		source.objects[id] = &object{objectID: id}
	}

	return &planner{source: source, databases: map[string]string{"shop": "store"}}
}

func TestOnlyTheNamesOfDatabasesAreTranslated(t *testing.T) {
	for statement, want := range map[string]string{
		"SELECT 'shop.a', @shop.a FROM t, shop.a -- shop.a":                 "SELECT 'shop.a', @shop.a FROM t, `store`.a -- shop.a",
		"SELECT shop.owner FROM shop JOIN shop.owner":                       "SELECT shop.owner FROM shop JOIN `store`.owner",
		"SELECT 1, shop.owner FROM shop, shop.owner GROUP BY 1, shop.owner": "SELECT 1, shop.owner FROM shop, `store`.owner GROUP BY 1, shop.owner",
		"SELECT shop.shop.a, extract(day FROM shop.a) FROM shop.shop":       "SELECT `store`.shop.a, extract(day FROM shop.a) FROM `store`.shop",
	} {
		if got := renamingShop().translate(statement, ""); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func FuzzGrantsSurviveTheirStatement(f *testing.F) {
	f.Add("ON", "a`.b", "TO (")
	f.Fuzz(func(t *testing.T, user, table, column string) {
		want := grant{quoteAccount(user, "%"), objectID{kindTable, db.Name{Schema: "shop", Table: table}}, []right{{name: "SHOW VIEW"}, {name: "SELECT", column: column}, {name: grantOption}}}
		if got, _ := parseGrant(want.statement()); got.account != want.account || got.on != want.on || !slices.Equal(got.rights, want.rights) {
			t.Errorf("%s became %+v", want.statement(), got)
		}
	})
}

func FuzzDefinitions(f *testing.F) {
	f.Add("CREATE TABLE `t` (`a` enum('x') CHARACTER SET b COLLATE c, PRIMARY KEY (`a`)) /*!50100 TABLESPACE `s` */ ENGINE=InnoDB COMMENT='a'\nPARTITION BY KEY ()")
	f.Add("CREATE DEFINER=`a`@`b` VIEW v AS SELECT shop.shop.a FROM (shop.owner)")
	f.Add("GRANT EXECUTE ON PACKAGE BODY `a`.`b` TO c WITH GRANT OPTION")
	f.Fuzz(func(t *testing.T, text string) {
		p, parsed := renamingShop(), &object{create: text}
		parseGrant(text)
		parseOptions(parseTable(text, "shop").Options)
		defaultsOf(parsed)
		parsed.definer()
		p.source.findUsed(parsed)
		p.source.essenceIn("shop", text, "")
		p.translate(text, "ANSI_QUOTES")

		if before, collation, after := cutCollation(text); before+collation+after != text {
			t.Errorf("the parts are %q, %q and %q", before, collation, after)
		}
	})
}
