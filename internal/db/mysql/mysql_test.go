package mysql_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestURLs(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"mysql://u:p%40ss@h/db":                               "h:3306/db",
		"mariadb://u@[::1]:3307/db?ssl-mode=VERIFY_IDENTITY":  "[::1]:3307/db",
		"mysql://h:1/db?ssl-mode=disabled":                    "h:1/db",
		"mysql://u:hunter2@h/db?ssl-mode=nonsense":            "",
		"mysql://u:hunter2@h/db?ssl-ca=/nosuchfile":           "",
		"mysql://u:hunter2@h/db?allowCleartextPasswords=true": "",
		"mysql://u:hunter2@h":                                 "",
		"mysql://u:hunter2@h/a/b":                             "",
		"mysql://u:hunter2@/db":                               "",
		"mysql://u:hunter2@h:port/db":                         "",
		"postgres://u:hunter2@h/db":                           "",
	} {
		c, err := mysql.Parse(url, mysql.Options{})
		switch {
		case want == "" && err == nil:
			t.Errorf("%s was accepted", url)
		case want == "" && strings.Contains(err.Error(), "hunter2"), strings.Contains(mysql.Mask(url), "hunter2"):
			t.Errorf("secret in %v or %s (invariant 11)", err, mysql.Mask(url))
		case want != "" && (err != nil || c.Address() != want):
			t.Errorf("%s: %v, %v", url, c, err)
		}
	}
}

func TestAnIAMTokenIsSentOnlyOverTLSAndWithPermission(t *testing.T) {
	t.Parallel()
	limited, err := access.New(access.Options{})
	if err != nil {
		t.Fatal(err)
	}

	for url, want := range map[string]string{
		"mysql://u@127.0.0.1/db?rds_iam=eu-west-1":                     "needs TLS",
		"mysql://u@127.0.0.1/db?rds_iam=eu-west-1&ssl-mode=disabled":   "needs TLS",
		"mysql://u:p@127.0.0.1/db?rds_iam=eu-west-1&ssl-mode=required": "exclude each other",
		"mysql://u@127.0.0.1/db?rds_iam=eu-west-1&ssl-mode=required":   "AWS identity",
	} {
		if _, err := mysql.Parse(url, mysql.Options{Access: limited}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
}
