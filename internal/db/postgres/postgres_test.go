package postgres_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The part of a password after an unescaped character must not be shown as host or
// database.
func TestAPasswordThatIsNotEscapedIsShownNowhere(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"postgres://u:12@hunter2@127.0.0.1:1/db", "postgres://u:12/hunter2@127.0.0.1:1/db", "postgres://u:12?hunter2@127.0.0.1:1/db",
		"postgres://u:12#hunter2@127.0.0.1:1/db", "postgres://u:12/?hunter2@127.0.0.1/db?sslmode=disable",
	} {
		_, err := postgres.Parse(url, postgres.Options{})
		if err == nil || !strings.Contains(err.Error(), "%40") || strings.Contains(err.Error()+postgres.Mask(url), "hunter2") {
			t.Errorf("%s: %v", postgres.Mask(url), err)
		}
	}

	for _, url := range []string{"postgres://u%40server:p%40@h/db", "postgres://h/db?user=me@server&password=p", "postgres://me@h"} {
		if _, err := postgres.Parse(url, postgres.Options{}); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestNoSecretInErrorsOrAddresses(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"postgres://u:hunter2@127.0.0.1:1/db", "postgres://u@127.0.0.1:1/db?password=hunter2",
		"postgres://u:hunter2@127.0.0.1:1/db?sslmode=nonsense", "postgres://u:hunter2@127.0.0.1:port/db",
		"mysql://u:hunter2@h/db", "postgres://u:hunter2@[::1/db", "postgres://u@127.0.0.1:1/db?password=hunter2&sslmode=x",
	} {
		if s := postgres.Mask(url); strings.Contains(s, "hunter2") {
			t.Errorf("mask: %s", s)
		}

		c, err := postgres.Parse(url, postgres.Options{})
		if err == nil {
			if strings.Contains(c.Address(), "hunter2") {
				t.Errorf("address: %s", c.Address())
			}

			_, err = c.Connect(t.Context())
		}

		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("error: %v", err)
		}
	}
}

func TestParametersThatCannotBeHonouredAreRefusedByName(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		"gssencmode=require":                           "gssencmode is not supported (use disable or prefer)",
		"load_balance_hosts=random":                    "load_balance_hosts",
		"sslcompression=1":                             "sslcompression",
		"sslcertmode=disable":                          "sslcertmode",
		"sslcrl=revoked.pem":                           "sslcrl is not supported",
		"oauth_client_secret=hunter2":                  "oauth_client_secret",
		"keepalives_idle=soon":                         "keepalives_idle must be a number",
		"hostaddr=127.0.0.1,127.0.0.2":                 "hostaddr must be one IP address",
		"rds_iam=eu-west-1":                            "rds_iam needs TLS",
		"rds_iam=eu-west-1&sslmode=allow":              "rds_iam needs TLS",
		"rds_iam=true&sslmode=require":                 "must be the region",
		"rds_iam=eu-west-1&password=hunter2":           "exclude each other",
		"rds_iam=eu-west-1&sslmode=require&host=a,b.c": "one host",
	} {
		_, err := postgres.Parse("postgres://u@127.0.0.1/db?"+query, postgres.Options{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}
