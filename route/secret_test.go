package route

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/url"
	"reflect"
	"strings"
	"testing"
)

type secretConfig struct {
	User   string            `yaml:"user"`
	Login  Secret            `yaml:"login"`
	Spare  *Secret           `yaml:"spare"`
	Ring   []Secret          `yaml:"ring"`
	ByHost map[string]Secret `yaml:"by_host"`
	Tagged string            `yaml:"tagged" secret:"true"`
}

func TestASecretIsNeverPrinted(t *testing.T) {
	t.Parallel()
	secret := Secret("hunter2")
	config := secretConfig{Login: secret, Spare: &secret, Ring: []Secret{secret}, ByHost: map[string]Secret{"a": secret}}

	var out bytes.Buffer
	for _, verb := range []string{"%s", "%v", "%+v", "%#v", "%q", "%x", "%d", "%10s"} {
		fmt.Fprintf(&out, verb+verb, secret, config)
	}

	slog.New(slog.NewTextHandler(&out, nil)).Info("", "a", secret, "b", config)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "a", secret, "b", config)
	if err := json.NewEncoder(&out).Encode(config); err != nil {
		t.Fatal(err)
	}

	if text := out.String(); strings.Contains(text, "hunter") || strings.Contains(text, "68756e") || secret.Reveal() != "hunter2" {
		t.Error(text)
	}
}

func TestTheSecretsOfARouteAreMasked(t *testing.T) {
	t.Parallel()
	const odd = `hunter "/ 2`
	d := &decoder{}
	root := d.parseYAML([]byte(`{user: visible, login: '` + odd + `', spare: hunter3, ring: [hunter3-long, is], by_host: {a: hunter4}, tagged: hunter5}`))
	var config secretConfig
	if d.decodeValue(root, reflect.ValueOf(&config).Elem(), "", ""); len(d.errs) > 0 || config.Login != odd {
		t.Fatal(d.errs, config.Login.Reveal())
	}

	spec := &Spec{source: root}
	if shown := spec.Masked(); strings.Contains(shown, "hunter") || !strings.Contains(shown, "visible") {
		t.Errorf("the route is shown as\n%s", shown)
	}

	text := fmt.Sprintf("visible %s %[1]q %s hunter3-long hunter3 hunter4 hunter5 hunter6", odd, url.QueryEscape(odd))
	if got, want := spec.MaskText(text, "hunter6"), `visible *** "***" *** *** *** *** *** ***`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	other := config
	other.Login = "rotated"
	if (&Endpoint{Config: &config}).TargetFingerprint() != (&Endpoint{Config: &other}).TargetFingerprint() {
		t.Error("another secret makes another target")
	}
}
