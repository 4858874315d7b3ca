package kafka

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"software.sslmate.com/src/go-pkcs12"
)

// takeStores reads the trust store and the key store of a client.properties.
func (c *Config) takeStores(file *propertyList) error {
	for _, name := range []string{"ssl.truststore.certificates", "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem"} {
		if file.values[name] != "" {
			file.refuse(name, "mqb reads PEM only from files (save it in one, and set ssl.truststore.location or ssl.keystore.location)")
		}
	}

	// The content tells the type. Since Java 9, many files that are called JKS are PKCS12.
	file.take(new(string), "ssl.truststore.type", "ssl.keystore.type")
	file.take(&c.TLS.CAFile, "ssl.ca.location")
	file.take(&c.TLS.CertFile, "ssl.certificate.location")
	file.take(&c.TLS.KeyFile, "ssl.key.location")

	c.stores = &tls.Config{MinVersion: tls.VersionTLS12}
	if err := c.takeStore(file, "ssl.truststore", &c.TLS.CAFile, c.decodeTrustStore); err != nil {
		return err
	}

	if err := c.takeStore(file, "ssl.keystore", &c.TLS.CertFile, c.decodeKeyStore); err != nil {
		return err
	}

	if c.TLS.CertFile != "" {
		file.take(&c.TLS.CertPassword, "ssl.key.password")
	}

	return nil
}

// takeStore sets pemFile if the store is PEM, and else decodes it as PKCS12. It does nothing if pemFile is set.
func (c *Config) takeStore(file *propertyList, key string, pemFile *string, decode func(content []byte, password string) error) error {
	var path, password string
	if *pemFile != "" {
		return nil
	}

	file.take(&path, key+".location")
	if file.take(&password, key+".password"); path == "" {
		return nil
	}

	c.TLS.Required = true
	content, err := c.Access.ReadFile(path)
	switch {
	case err != nil:
		return fmt.Errorf("%s.location: %w", key, err)
	case bytes.HasPrefix(content, []byte("\xfe\xed\xfe\xed")), bytes.HasPrefix(content, []byte("\xce\xce\xce\xce")): // JKS, JCEKS
		return fmt.Errorf("%s.location: mqb cannot read the format JKS (%s)", key, conversionHint(path))
	case bytes.Contains(content, []byte("-----BEGIN ")):
		*pemFile = path
	default:
		if err := decode(content, password); errors.As(err, new(pkcs12.NotImplementedError)) {
			return fmt.Errorf("%s.location: %s: %w (%s)", key, path, err, conversionHint(path))
		} else if err != nil {
			return fmt.Errorf("%[1]s.location: %s: %w (check %[1]s.password, and that the file is PKCS12 or PEM)", key, path, err)
		}
	}

	return nil
}

func conversionHint(path string) string {
	return fmt.Sprintf("convert it with `keytool -importkeystore -srckeystore %q -destkeystore %q -deststoretype PKCS12`, and name the new file",
		path, strings.TrimSuffix(path, filepath.Ext(path))+"-converted.p12")
}

func (c *Config) decodeTrustStore(content []byte, password string) error {
	authorities, err := pkcs12.DecodeTrustStore(content, password)
	if err != nil { // a key store may also serve as the trust store
		_, leaf, chain, chainErr := pkcs12.DecodeChain(content, password)
		if chainErr != nil {
			return err
		}

		authorities = append(chain, leaf)
	}

	c.stores.RootCAs = x509.NewCertPool()
	for _, authority := range authorities {
		c.stores.RootCAs.AddCert(authority)
	}

	return nil
}

func (c *Config) decodeKeyStore(content []byte, password string) error {
	key, leaf, chain, err := pkcs12.DecodeChain(content, password)
	if err != nil {
		return err
	}

	// A store from keytool also has trusted certificates. Brokers refuse a chain with those in it.
	identity, rest := tls.Certificate{PrivateKey: key}, append(chain, leaf)
	signer, _ := key.(crypto.Signer)
	isNext := func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && signer != nil && public.Equal(signer.Public())
	}
	for at := slices.IndexFunc(rest, isNext); at >= 0; at = slices.IndexFunc(rest, isNext) {
		last := rest[at]
		identity.Certificate, rest = append(identity.Certificate, last.Raw), slices.DeleteFunc(rest, last.Equal)
		isNext = func(c *x509.Certificate) bool { return last.CheckSignatureFrom(c) == nil }
	}

	if identity.Certificate == nil {
		return errors.New("it has no certificate for its key")
	}

	c.stores.Certificates = []tls.Certificate{identity}
	return nil
}

// addStores adds what the PKCS12 stores have to the settings from PEM files.
func (c *Config) addStores(settings *tls.Config) {
	if c.stores != nil {
		settings.RootCAs = cmp.Or(settings.RootCAs, c.stores.RootCAs)
		settings.Certificates = append(settings.Certificates, c.stores.Certificates...)
	}
}
