package db

import "testing"

func TestPatternsSelectTablesAndColumns(t *testing.T) {
	t.Parallel()
	selection := Selection{Tables: []string{"sales.*", "order*s", "a*b*b"}, ExcludedTables: []string{"*.tmp_*"}, ExcludedColumns: []string{"*.secret", "sales.users.mail"}}
	for name, want := range map[Name]bool{
		{"sales", "x"}: true, {"sales", "odd.name"}: true, {"public", "orders"}: true, {"public", "order_lines"}: true, {"public", "abb"}: true,
		{"public", "order"}: false, {"public", "ab"}: false, {"sales2", "x"}: false, {"sales", "tmp_1"}: false, {"sales", StateTable}: false,
	} {
		if got := selection.HasTable(name); got != want {
			t.Errorf("HasTable(%s) = %v", name, got)
		}
	}

	users := Name{"sales", "users"}
	if selection.HasColumn(users, "secret") || selection.HasColumn(users, "mail") || !selection.HasColumn(users, "name") || !selection.HasColumn(Name{"public", "users"}, "mail") {
		t.Error("the wrong columns are left out")
	}
}
