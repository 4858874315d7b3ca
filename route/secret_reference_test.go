package route_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/route"
)

func writeSecret(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	return path
}

func withSecrets(t *testing.T, spec *route.Spec) *route.Spec {
	t.Helper()
	filled, err := spec.WithSecrets()
	if err != nil {
		t.Fatal(err)
	}

	return filled
}

func TestASecretReachesItsFieldsButNeverTheStoredRoute(t *testing.T) {
	const password = "p@ss/w:rd #1+%41"
	file := writeSecret(t, filepath.Join(t.TempDir(), "db"), "\ufeff"+password+"\r\n")
	t.Setenv("MQB_TEST_TOKEN", "from-the-node")
	const text = `input:
  broker:
    url: "amqp://app:%[1]s@host/v?token=%[2]s"
    topic: t
    password: "%[1]s"
    consumer_options: [[sasl.password, "%[2]s"]]
    columns: {authorization: "Bearer %[2]s"}
`
	spec := decode(t, fmt.Sprintf(text, "${secret:file:"+file+"}", "${secret:env:MQB_TEST_TOKEN}")).Routes[0]
	filled := withSecrets(t, spec)
	if !spec.NeedsSecrets() || filled.NeedsSecrets() {
		t.Errorf("NeedsSecrets is %v before and %v after reading them", spec.NeedsSecrets(), filled.NeedsSecrets())
	}

	config := filled.Input.Config.(*brokerConfig)
	address, err := url.Parse(config.URL)
	if err != nil {
		t.Fatal(err)
	}

	inURL, _ := address.User.Password()
	got := []string{inURL, config.Password, address.Query().Get("token"), config.Options[0][1], config.Columns["authorization"]}
	if want := []string{password, password, "from-the-node", "from-the-node", "Bearer from-the-node"}; fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		t.Errorf("got %q, want %q", got, want)
	}

	if stored := filled.Normalized(); stored != spec.Normalized() || !strings.Contains(stored, "${secret:file:"+file+"}") || strings.Contains(stored, "from-the-node") {
		t.Errorf("the stored route must have the references:\n%s", stored)
	}

	if said := filled.MaskText("login with " + password + " and from-the-node failed"); said != "login with *** and *** failed" {
		t.Errorf("masked: %s", said)
	}

	// A route may change from a password to a reference, and keep its position.
	literal := decode(t, fmt.Sprintf(text, "old", "older")).Routes[0]
	for _, other := range []*route.Spec{spec, filled} {
		if !literal.Input.Same(&other.Input) || literal.Input.Fingerprint() != other.Input.Fingerprint() || literal.Input.TargetFingerprint() != other.Input.TargetFingerprint() {
			t.Errorf("the reference makes it another endpoint:\n%s", other.Masked())
		}
	}
}

func TestSecretsAreReadAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "db")
	spec := decode(t, `input: {broker: {url: u, topic: t, password: "${secret:file:`+file+`}"}}`).Routes[0]
	for _, content := range []struct{ text, problem string }{{"", "no such file"}, {"\n", "is empty"}, {"\xff\xfea\x00", "UTF-16"}} {
		if content.text != "" {
			writeSecret(t, file, content.text)
		}

		if _, err := spec.WithSecrets(); err == nil || !strings.Contains(err.Error(), content.problem) || !strings.Contains(err.Error(), file) {
			t.Errorf("%q: got %v, want the file and %q", content.text, err, content.problem)
		}
	}

	writeSecret(t, file, "first")
	first := withSecrets(t, spec)
	if first.SecretsVersion() != spec.SecretsVersion() || first.HasOutdatedSecrets() {
		t.Error("the version changed without a change of the file")
	}

	writeSecret(t, file, "second")
	if first.SecretsVersion() == spec.SecretsVersion() || withSecrets(t, spec).Input.Config.(*brokerConfig).Password != "second" {
		t.Error("the new secret was not read")
	}

	changed := *spec
	changed.BatchSize++
	if _, err := changed.WithSecrets(); !errors.Is(err, route.ErrSecretsNotRead) {
		t.Errorf("a changed copy would lose its changes: %v", err)
	}
}

func TestAReferenceIsRefusedWhereItsValueWouldShow(t *testing.T) {
	for settings, want := range map[string]string{
		`url: "${secret:env:A}", topic: t`:                      "url: a reference to a secret is only allowed",
		`url: "amqp://${secret:env:A}@host", topic: t`:          "url: a reference to a secret is only allowed",
		`url: "amqp://u:p@host/${secret:env:A}", topic: t`:      "url: a reference to a secret is only allowed",
		`url: u, topic: "a://u:${secret:env:A}@h"`:              "topic: a reference to a secret is only allowed",
		`url: u, topic: "${secret:env:A}"`:                      "topic: a reference to a secret is only allowed",
		`url: u, topic: t, password: "${secret:vault:db}"`:      "names no file and no variable",
		`url: u, topic: t, password: "${secret:/run/password}"`: "names no file and no variable",
	} {
		if got := refuse(t, "input: {broker: {"+settings+"}}").Error(); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", settings, got, want)
		}
	}

	if got := refuse(t, `input: {static: "${secret:env:A}"}`).Error(); !strings.Contains(got, "only allowed") {
		t.Errorf("in a shorthand: %s", got)
	}

	if decode(t, `input: {broker: {url: u, topic: "$${secret:env:A}", password: "${secret:-x}"}}`).Routes[0].HasSecretReferences() {
		t.Error("an escape or a variable with a default was taken for a reference")
	}
}

type limitedTypes struct {
	testTypes
	rules *route.Access
}

func (l limitedTypes) Access() *route.Access { return l.rules }

func TestANodeReadsOnlyTheSecretsThatItOffers(t *testing.T) {
	secrets, data := t.TempDir(), t.TempDir()
	offered, own := writeSecret(t, filepath.Join(secrets, "db"), "offered"), writeSecret(t, filepath.Join(secrets, "tls.key"), "own")
	other, link := writeSecret(t, filepath.Join(data, "other"), "other"), filepath.Join(secrets, "link")
	rules, err := route.NewAccess(route.AccessOptions{FileRoots: []string{data}, SecretDirs: []string{secrets}, Private: []string{own}, Variables: []string{"DB_*"}})
	if err != nil {
		t.Fatal(err)
	}

	decodeReference := func(reference string) (*route.Spec, error) {
		return route.DecodeRoute("r", `input: {broker: {url: u, topic: t, password: "${secret:`+reference+`}"}}`, limitedTypes{rules: rules})
	}
	for reference, want := range map[string]string{
		"file:" + offered: "", "env:DB_PASSWORD": "", "file:" + other: "--secret-dir", "file:" + own: "belongs to the node", "env:HOME": "--allow-env",
	} {
		if _, err := decodeReference(reference); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", reference, err, want)
		}
	}

	// The link appears after the route was applied.
	spec, err := decodeReference("file:" + link)
	if err == nil {
		err = os.Symlink(other, link)
	}

	if err != nil {
		t.Fatal(err)
	}

	if _, err := spec.WithSecrets(); err == nil || !strings.Contains(err.Error(), "--secret-dir") {
		t.Errorf("a link out of the directory: %v", err)
	}
}

func FuzzSecretInAURL(f *testing.F) {
	f.Add("p@ss/w:rd ${x}%")
	f.Add("1234")
	f.Fuzz(func(t *testing.T, password string) {
		if password == "" || strings.Contains(password, "\x00") {
			return
		}

		t.Setenv("MQB_TEST_PASSWORD", password)
		spec := decode(t, `input: {broker: {url: "amqp://app:${secret:env:MQB_TEST_PASSWORD}@host/v", topic: t}}`).Routes[0]
		address, err := url.Parse(withSecrets(t, spec).Input.Config.(*brokerConfig).URL)
		if err != nil {
			t.Fatal(err)
		}

		if got, _ := address.User.Password(); got != password || address.Host != "host" {
			t.Errorf("%q became %s", password, address)
		}
	})
}
