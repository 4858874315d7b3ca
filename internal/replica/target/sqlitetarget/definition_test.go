package sqlitetarget

import "testing"

func TestAKeyIsRemovedInEachSpelling(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		"(a integer CONSTRAINT k PRIMARY KEY DESC ON CONFLICT FAIL AUTOINCREMENT NOT NULL, b)": "(a integer NOT NULL, b)",
		"(a int, -- primary key,\n b text, primary key (a, b)) WITHOUT ROWID, STRICT":          "(a int, -- primary key,\n b text) STRICT",
	} {
		definition := parseDefinition(`CREATE TABLE "t(" ` + body)
		if definition.setKey(nil); definition.String() != want {
			t.Errorf("%s has become %s, want %s", body, definition, want)
		}
	}
}

func FuzzParseDefinition(f *testing.F) {
	f.Add("CREATE TABLE t (a int NOT NULL /* , */, [b] CHECK (b IN (1, ')')), PRIMARY KEY (a)) STRICT")
	f.Fuzz(func(_ *testing.T, create string) {
		if definition := parseDefinition(create); definition != nil {
			definition.setKey([]string{"a"})
			_ = definition.items[0].withType("text").without("NOT", "NULL").String()
		}
	})
}
