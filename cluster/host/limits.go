package host

import (
	"os"
	"os/user"
	"path/filepath"

	"github.com/mqbridge/mqb/internal/lib/lists"
	routes "github.com/mqbridge/mqb/internal/security/access"
)

// Limits restrict what the routes on a node can access.
type Limits struct {
	// FileRoots are the directories whose files routes may use.
	FileRoots []string
	// Variables are the environment variables that ${env:NAME} and ${secret:env:NAME} may read, or PREFIX_*.
	Variables []string
	// Egress lists where routes may connect to. If it is empty, that is all except link-local addresses.
	Egress []string
	// Private are further files that no route may use, such as the program's configuration.
	Private []string
	// SecretDirs are the directories whose files ${secret:file:PATH} may read.
	SecretDirs []string
}

// DefaultFileRoots returns the working directory. Services often start in /, which would not
// restrict anything, so then it returns nothing.
func DefaultFileRoots() []string {
	dir, err := os.Getwd()
	if err != nil || dir == filepath.Dir(dir) {
		return nil
	}

	return []string{dir}
}

// Libraries read the files that these variables name. The configuration of AWS may also name a command.
var (
	credentialVariables = []string{
		"AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
		"PGPASSFILE", "PGSERVICEFILE", "PGSSLKEY",
	}
	certificateVariables = []string{"AWS_CA_BUNDLE", "PGSSLCERT", "PGSSLROOTCERT", "SSL_CERT_FILE"}
)

// homeDirectory returns the home of the node's account, or "". Without $HOME, libraries look it up too.
func homeDirectory() string {
	if home, err := os.UserHomeDir(); err == nil {
		return home
	}

	if account, err := user.Current(); err == nil {
		return account.HomeDir
	}

	return ""
}

// accessRules returns the limits as access rules. They also protect the node's own files. Those hold
// its credentials and the passwords of all routes, or decide what it trusts and runs.
func (c *Config) accessRules() (*routes.Rules, error) {
	private := append(lists.Map(credentialVariables, os.Getenv), c.DataDir, c.Access.TokenFile, c.Access.KeyFile)
	private = append(private, c.Limits.Private...)
	certificates := append(lists.Map(certificateVariables, os.Getenv), c.Access.CAFile, c.Access.CertFile)
	if etcd := c.etcd(); etcd != nil {
		private = append(private, etcd.Files.KeyFile)
		certificates = append(certificates, etcd.Files.CAFile, etcd.Files.CertFile)
	}

	return routes.New(routes.Options{
		FileRoots:    c.Limits.FileRoots,
		SecretDirs:   c.Limits.SecretDirs,
		Private:      private,
		Certificates: certificates,
		Home:         homeDirectory(),
		Variables:    c.Limits.Variables,
		Egress:       c.Limits.Egress,
	})
}
