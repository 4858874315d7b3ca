// Package tlsconfig implements the "tls" block of network endpoints: trusted
// authorities and the client's certificate.
package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/mqbridge/mqb/internal/security/access"
)

// Config is the block in a route's configuration. The zero value means no TLS, unless
// the endpoint's address asks for it.
type Config struct {
	Required           bool   `yaml:"required" default:"false" doc:"Refuse connections without TLS."`
	CAFile             string `yaml:"ca_file" names:"certificate" doc:"PEM file with the certificate authorities to trust. The default is the system's trust store. On a listening input, clients then need a certificate."`
	CertFile           string `yaml:"cert_file" names:"certificate" doc:"Certificate of this side with its chain: PEM, or PKCS#12 (.p12, .pfx) with the key."`
	KeyFile            string `yaml:"key_file" names:"file" doc:"PEM file with the private key. Not needed if cert_file contains the key."`
	CertPassword       string `yaml:"cert_password" secret:"true" doc:"Password of the private key, or of a PKCS#12 cert_file."`
	AcceptInvalidCerts bool   `yaml:"accept_invalid_certs" default:"false" doc:"Do not verify the server certificate. Only for tests: an attacker on the network can read and change all data."`

	// Ciphers limits the TLS 1.2 cipher suites, see ParseCiphers.
	Ciphers string
}

// Given reports whether the block asks for TLS. Naming an authority or a certificate
// does so, too.
func (c *Config) Given() bool {
	return c.Required || c.CAFile != "" || c.CertFile != "" || c.KeyFile != "" || c.AcceptInvalidCerts
}

// WithScheme adds a scheme such as http to an address without one. With TLS, that is https.
func (c *Config) WithScheme(scheme, address string) string {
	switch {
	case strings.Contains(address, "://"):
		return address
	case c.Given():
		return scheme + "s://" + address
	}

	return scheme + "://" + address
}

// WarnInsecure logs a warning if certificates aren't verified. Each run calls it.
func (c *Config) WarnInsecure(log *slog.Logger, endpoint string) {
	if c.AcceptInvalidCerts {
		log.Warn(endpoint + ": certificates are not checked, so an attacker on the network can read and change all data (remove tls.accept_invalid_certs)")
	}
}

// Validate returns all faults that can be found without reading a file.
func (c *Config) Validate() []error {
	var errs []error
	switch {
	case c.KeyFile != "" && c.CertFile == "":
		errs = append(errs, errors.New("tls.cert_file: missing, but key_file is set"))
	case c.KeyFile != "" && c.isPKCS12():
		errs = append(errs, errors.New("tls.key_file: the PKCS#12 cert_file already contains the key (remove key_file)"))
	}

	if c.CertPassword != "" && c.CertFile == "" {
		errs = append(errs, errors.New("tls.cert_file: missing, but cert_password is set"))
	}

	return errs
}

// isPKCS12 reports whether the certificate is a PKCS#12 file.
func (c *Config) isPKCS12() bool {
	ext := strings.ToLower(filepath.Ext(c.CertFile))
	return ext == ".p12" || ext == ".pfx"
}

// Client reads the files, as far as the node's rules allow, and returns the settings of
// a client. The caller or the dialer sets the server's name. Errors name the file, but
// never its content (invariant 11).
func (c *Config) Client(rules *access.Rules) (*tls.Config, error) {
	ciphers, err := ParseCiphers(c.Ciphers)
	if err != nil {
		return nil, err
	}

	out := &tls.Config{MinVersion: tls.VersionTLS12, CipherSuites: ciphers, InsecureSkipVerify: c.AcceptInvalidCerts} // #nosec G402 -- a setting for tests; each run warns about it
	if c.CAFile != "" {
		text, err := rules.ReadFile(c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("tls.ca_file: %w", err)
		}

		out.RootCAs = x509.NewCertPool()
		if !out.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("tls.ca_file: %s contains no certificate in PEM format", c.CAFile)
		}
	}

	if c.CertFile == "" {
		return out, nil
	}

	cert, err := c.loadCertificate(rules)
	if err != nil {
		return nil, err
	}

	out.Certificates = []tls.Certificate{cert}
	return out, nil
}

// ClientIfGiven is Client, or nil if the block doesn't ask for TLS.
func (c *Config) ClientIfGiven(rules *access.Rules) (*tls.Config, error) {
	if !c.Given() {
		return nil, nil
	}

	return c.Client(rules)
}

// ValidateServer returns all faults of the block of a listening endpoint that can be found
// without reading a file.
func (c *Config) ValidateServer() []error {
	errs := c.Validate()
	if c.Given() && c.CertFile == "" && c.KeyFile == "" {
		errs = append(errs, errors.New("tls.cert_file: missing (a server needs a certificate and its key)"))
	}

	if c.AcceptInvalidCerts {
		errs = append(errs, errors.New("tls.accept_invalid_certs: has no meaning for a server (remove ca_file to accept clients without a certificate)"))
	}

	return errs
}

// Server reads the files like Client, and returns the settings of a server. With ca_file, clients
// must have a certificate of one of its authorities.
func (c *Config) Server(rules *access.Rules) (*tls.Config, error) {
	out, err := c.Client(rules)
	if err != nil {
		return nil, err
	}

	if out.RootCAs != nil {
		out.ClientCAs, out.ClientAuth = out.RootCAs, tls.RequireAndVerifyClientCert
	}

	return out, nil
}

// ParseCiphers parses a colon-separated list of OpenSSL cipher names, such as
// ECDHE-RSA-AES256-GCM-SHA384. "" selects the defaults.
func ParseCiphers(list string) (ids []uint16, err error) {
	if list == "" {
		return nil, nil
	}

	known := map[string]uint16{}
	for _, suite := range tls.CipherSuites() {
		name := strings.NewReplacer("TLS_", "", "_WITH_AES_", "_AES", "_WITH", "", "POLY1305_SHA256", "POLY1305").Replace(suite.Name)
		if strings.HasPrefix(name, "ECDHE") { // the others are TLS 1.3 suites, which aren't configurable
			known[strings.ReplaceAll(name, "_", "-")] = suite.ID
		}
	}

	for name := range strings.SplitSeq(list, ":") {
		id, ok := known[name]
		if !ok {
			return nil, fmt.Errorf("must be a list such as a:b of %s", strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}

		ids = append(ids, id)
	}

	return ids, nil
}

func (c *Config) loadCertificate(rules *access.Rules) (tls.Certificate, error) {
	cert, err := rules.ReadFile(c.CertFile)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("tls.cert_file: %w", err)
	}

	if c.isPKCS12() {
		key, leaf, chain, err := pkcs12.DecodeChain(cert, c.CertPassword)
		if err != nil {
			return tls.Certificate{}, fmt.Errorf("tls.cert_file: %s: %w", c.CertFile, err)
		}

		out := tls.Certificate{PrivateKey: key, Leaf: leaf, Certificate: [][]byte{leaf.Raw}}
		for _, next := range chain {
			out.Certificate = append(out.Certificate, next.Raw)
		}

		return out, nil
	}

	key, name := cert, c.CertFile
	if c.KeyFile != "" {
		name = c.KeyFile
		if key, err = rules.ReadFile(c.KeyFile); err != nil {
			return tls.Certificate{}, fmt.Errorf("tls.key_file: %w", err)
		}
	}

	if key, err = c.decryptKey(key, name); err != nil {
		return tls.Certificate{}, fmt.Errorf("tls: the key in %s: %w", name, err)
	}

	out, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("tls: certificate %s with key %s: %w", c.CertFile, name, err)
	}

	return out, nil
}

// decryptKey returns the text of a PEM file with its private key decrypted.
func (c *Config) decryptKey(text []byte, path string) ([]byte, error) {
	for rest := text; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return text, nil
		}

		switch {
		case strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, conversionError(text, path)
		case block.Type != "ENCRYPTED PRIVATE KEY":
			continue
		case c.CertPassword == "":
			return nil, errors.New("is encrypted (set cert_password)")
		}

		key, err := pkcs8.ParsePKCS8PrivateKey(block.Bytes, []byte(c.CertPassword))
		switch {
		case err == nil:
		case strings.Contains(err.Error(), "incorrect password"): // the library has no value for this error
			return nil, errors.New("cannot be decrypted (check cert_password)")
		default:
			return nil, conversionError(text, path)
		}

		plain, err := x509.MarshalPKCS8PrivateKey(key)
		return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: plain}), err
	}
}

// conversionError has the command that encrypts the key of a PEM file anew, and keeps its certificates.
func conversionError(text []byte, path string) error {
	converted := strings.TrimSuffix(path, filepath.Ext(path)) + "-converted.pem"
	command := fmt.Sprintf("openssl pkcs8 -topk8 -v2 aes-256-cbc -provider default -provider legacy -in %q -out %q", path, converted)
	if bytes.Contains(text, []byte("-----BEGIN CERTIFICATE-----")) {
		command += fmt.Sprintf(" && sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/p' %q >> %q", path, converted)
	}

	return fmt.Errorf("is damaged, or has an encryption that mqb cannot read (convert it with `%s`, and name the new file; before OpenSSL 3, leave out both providers)", command)
}
