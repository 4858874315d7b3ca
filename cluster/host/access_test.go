package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestAdvertisedAddressIsOneThatCanBeCalled(t *testing.T) {
	t.Parallel()
	own := machineName() + ":7070"
	for listen, want := range map[string]string{
		"127.0.0.1:7070": "127.0.0.1:7070", "n1:7070": "n1:7070", "0.0.0.0:7070": own, "[::]:7070": own, ":7070": own,
	} {
		if got := (&Config{}).AdvertisedAddress(listen); got != want {
			t.Errorf("%s: %s", listen, got)
		}
	}

	if got := (&Config{Advertise: "x:1"}).AdvertisedAddress("0.0.0.0:7070"); got != "x:1" {
		t.Errorf("got %s", got)
	}
}

func TestRoutesNeitherReadTheKeysOfANodeNorChangeItsAuthorities(t *testing.T) {
	t.Parallel()
	authority := harness.NewAuthority(t)
	own := authority.Issue(t, "client")
	coordinator := fmt.Sprintf("etcd://h:2379?ca=%s&cert=%s&key=%s", authority.CA, own.Cert, own.Key)
	o := Config{Coordinator: coordinator, Limits: &Limits{FileRoots: []string{"/"}}}
	o.Access.CAFile = filepath.Join(t.TempDir(), "nodes.pem")
	rules, err := o.accessRules()
	if err != nil {
		t.Fatal(err)
	}

	if _, err := rules.ReadFile(own.Key); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("read the key: %v", err)
	}

	for _, name := range []string{authority.CA, own.Cert, o.Access.CAFile} {
		if _, err := rules.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("write %s: %v", name, err)
		}
	}
}

func TestTheHomeOfANodeIsFoundWithoutItsVariable(t *testing.T) {
	t.Setenv("HOME", "")
	account, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}

	if got := homeDirectory(); got != account.HomeDir {
		t.Errorf("got %q, want %q", got, account.HomeDir)
	}
}
