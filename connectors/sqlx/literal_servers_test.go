//go:build servers

package sqlx_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/test/harness"
)

func TestUsernameAndPasswordReplaceThoseOfTheURL(t *testing.T) {
	t.Parallel()
	const user, password = "key@user", "p@ss/w:rd?#%"
	server := harness.MariaDB(t)
	name := server.NewDatabase(t)
	conn := server.Connect(t, name)
	for _, statement := range []string{
		"CREATE TABLE t (payload text)", "CREATE OR REPLACE USER '" + user + "' IDENTIFIED BY '" + password + "'", "GRANT ALL ON " + name + ".* TO '" + user + "'",
	} {
		harness.MariaDBExec(t, conn, statement)
	}

	sink := newSink(t, sqlx.Config{URL: server.URL(name), Table: "t", Username: user, Password: password})
	defer sink.Close()
	if err := sink.Check(t.Context()); err != nil {
		t.Errorf("with the right password: %v", err)
	}

	refused := newSink(t, sqlx.Config{URL: server.URL(name), Table: "t", Password: password})
	defer refused.Close()
	if err := refused.Check(t.Context()); err == nil || strings.Contains(err.Error(), "w:rd") {
		t.Errorf("with the user of the URL and another password: %v", err)
	}
}
