package daemon

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/limit"
)

// The files of mqbd certificates.
const (
	authorityFile = "ca.pem"
	certFile      = "node.pem"
	keyFile       = "node.key"
)

// sharedName is the name in the certificate that all nodes use, for --tls-server-name.
const sharedName = "mqbd"

// certificatesCommand lets nodes listen beyond loopback without OpenSSL, which the image lacks.
func certificatesCommand(began *bool) *cobra.Command {
	var hosts []string
	cmd := &cobra.Command{
		Use: "certificates DIRECTORY", Short: "Create the TLS files for the nodes of a cluster", Args: cobra.ExactArgs(1),
		Long: `Create ca.pem, node.pem and node.key for all nodes of one cluster. Start each node with

  --tls-ca ca.pem --tls-cert node.pem --tls-key node.key --tls-server-name mqbd

The certificate is valid for ten years, and its holder has the role admin. The key of the
authority is not saved, so nobody can sign another certificate. Existing files are kept.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			*began = true
			dir := args[0]
			isComplete, err := hasCertificates(dir, hosts)
			if err != nil {
				return err
			}

			outcome := "kept"
			if !isComplete {
				if err := createCertificates(dir, hosts); err != nil {
					return fmt.Errorf("create certificates: %w", err)
				}

				outcome = "created"
			}

			fmt.Fprintf(cmd.OutOrStdout(), "%s %s, %s and %s in %s\n", outcome, authorityFile, certFile, keyFile, dir)

			return nil
		},
	}
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "`name` or IP address that clients use, in addition to mqbd and localhost; repeatable")

	return cmd
}

// hasCertificates reports whether dir has all files. It is an error if it has only some, or a
// certificate without one of the hosts: new files would lock out the nodes that use the old ones.
func hasCertificates(dir string, hosts []string) (bool, error) {
	var found, missing []string
	for _, name := range []string{authorityFile, certFile, keyFile} {
		switch _, err := os.Stat(filepath.Join(dir, name)); {
		case err == nil:
			found = append(found, name)
		case errors.Is(err, fs.ErrNotExist):
			missing = append(missing, name)
		default:
			return false, err
		}
	}

	switch {
	case len(found) == 0:
		return false, nil
	case len(missing) > 0:
		return false, fmt.Errorf("%s has %s, but not %s (use an empty directory)", dir, strings.Join(found, " and "), strings.Join(missing, " and "))
	}

	return true, checkHosts(filepath.Join(dir, certFile), hosts)
}

func checkHosts(path string, hosts []string) error {
	text, err := limit.ReadFile(path, limit.SettingsBytes)
	if err != nil {
		return err
	}

	block, _ := pem.Decode(text)
	if block == nil {
		return fmt.Errorf("%s: no PEM certificate in the file", path)
	}

	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}

	for _, host := range hosts {
		if certificate.VerifyHostname(host) != nil {
			return fmt.Errorf("%s exists and is not valid for %s (use an empty directory)", path, host)
		}
	}

	return nil
}

func createCertificates(dir string, hosts []string) error {
	authorityKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}

	nodeKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}

	// Other machines may have slower clocks.
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(10, 0, 0)
	authority := &x509.Certificate{
		Subject: pkix.Name{CommonName: "mqb-ca"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	authorityDER, err := x509.CreateCertificate(rand.Reader, authority, authority, &authorityKey.PublicKey, authorityKey)
	if err != nil {
		return err
	}

	// Only the parsed certificate has the key id. OpenSSL needs it to choose between two authorities.
	if authority, err = x509.ParseCertificate(authorityDER); err != nil {
		return err
	}

	node := &x509.Certificate{
		Subject: pkix.Name{CommonName: sharedName}, NotBefore: from, NotAfter: until, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range append([]string{sharedName, "localhost", "127.0.0.1", "::1"}, hosts...) {
		if ip := net.ParseIP(host); ip != nil {
			node.IPAddresses = append(node.IPAddresses, ip)
		} else {
			node.DNSNames = append(node.DNSNames, host)
		}
	}

	nodeDER, err := x509.CreateCertificate(rand.Reader, node, authority, &nodeKey.PublicKey, authorityKey)
	if err != nil {
		return err
	}

	keyDER, err := x509.MarshalPKCS8PrivateKey(nodeKey)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}

	return errors.Join(
		writePEM(filepath.Join(dir, keyFile), "PRIVATE KEY", keyDER, 0o600),
		writePEM(filepath.Join(dir, certFile), "CERTIFICATE", nodeDER, 0o644),
		writePEM(filepath.Join(dir, authorityFile), "CERTIFICATE", authorityDER, 0o644),
		durable.SyncDir(dir),
	)
}

// writePEM creates a complete file, and never replaces one.
func writePEM(path, kind string, der []byte, mode fs.FileMode) error {
	temporary, err := durable.WriteTemp(filepath.Dir(path), ".new-*", pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), mode)
	if err != nil {
		return err
	}
	defer os.Remove(temporary)

	return os.Link(temporary, path)
}
