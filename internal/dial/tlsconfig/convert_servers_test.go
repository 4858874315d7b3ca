//go:build servers

package tlsconfig_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAKeyWithAnotherEncryptionGetsACommandThatConvertsIt(t *testing.T) {
	harness.Install(t, "openssl")
	identity, dir := harness.NewAuthority(t).Issue(t, "client"), t.TempDir()
	run := func(command string) {
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", command).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}

	for _, encryption := range []string{
		"pkcs8 -topk8 -v1 PBE-SHA1-3DES", "pkcs8 -topk8 -v1 PBE-MD5-DES", "pkcs8 -topk8 -v1 PBE-SHA1-RC4-128",
		"pkcs8 -topk8 -v2 aes-256-cbc -v2prf hmacWithSHA512", "pkey -traditional -aes128",
	} {
		config := tlsconfig.Config{CertFile: filepath.Join(dir, "store.pem"), CertPassword: secret}
		run(fmt.Sprintf("openssl %s -provider default -provider legacy -in %q -passout pass:%s | cat - %q >%q", encryption, identity.Key, secret, identity.Cert, config.CertFile))

		_, err := config.Client(nil)
		parts := strings.Split(fmt.Sprint(err), "`")
		if len(parts) != 3 || strings.Contains(err.Error(), "password") {
			t.Fatalf("%s: %v", encryption, err)
		}

		run(strings.Replace(parts[1], "-topk8", fmt.Sprintf("-topk8 -passin pass:%[1]s -passout pass:%[1]s", secret), 1))
		config.CertFile = filepath.Join(dir, "store-converted.pem")
		if _, err := config.Client(nil); err != nil {
			t.Errorf("%s: after the conversion: %v", encryption, err)
		}
	}
}
