package dialect

import (
	"fmt"
	"strings"
	"testing"
)

func TestOldServersAreNamed(t *testing.T) {
	for version, want := range map[string]string{
		"PostgreSQL 9.6.24 on x86_64": "a queue table needs PostgreSQL 11 or later, and the server has version 9.6",
		"PostgreSQL 18beta1":          "<nil>",
		"5.7.44-log":                  "needs MySQL 8.0 or later",
		"8.0.11":                      "<nil>",
		"5.5.5-10.5.9-MariaDB":        "needs MariaDB 10.6 or later, and the server has version 10.5",
		"10.11.6-MariaDB-0+deb12u1":   "<nil>",
		"CockroachDB CCL v23.1":       "<nil>",
	} {
		if got := fmt.Sprint(QueueVersions.Check(version)); !strings.Contains(got, want) {
			t.Errorf("%s: %s", version, got)
		}
	}
}
