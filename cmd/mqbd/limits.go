package main

import (
	"os"
	"os/user"
	"path/filepath"

	"github.com/spf13/pflag"

	routes "github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/lists"
)

// accessLimits restrict what the routes on this node can access.
type accessLimits struct {
	FileRoots []string
	Variables []string
	Egress    []string
}

func (l *accessLimits) addFlags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&l.FileRoots, "file-root", workingDirectory(), "`directory` whose files routes may use; repeatable (default: the working directory, unless that is /)")
	fs.Lookup("file-root").DefValue = "[]" // the text above names it
	fs.StringSliceVar(&l.Variables, "allow-env", nil, "`name` of an environment variable that routes may read with ${env:NAME}, or PREFIX_*; repeatable")
	fs.StringSliceVar(&l.Egress, "egress", nil, "`destination` that routes may connect to: HOST, *.DOMAIN, ADDRESS or NETWORK/BITS, with an optional :PORT; repeatable (default: all except link-local addresses)")
}

// workingDirectory returns the default for --file-root. Services often start in /, which
// would not restrict anything, so then there is no default.
func workingDirectory() []string {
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
func (o *options) accessRules() (*routes.Rules, error) {
	private := append(lists.Map(credentialVariables, os.Getenv), o.DataDir, o.config, o.Routes, o.Access.TokenFile, o.Access.KeyFile)
	certificates := append(lists.Map(certificateVariables, os.Getenv), o.Access.CAFile, o.Access.CertFile)
	if o.etcd != nil {
		private = append(private, o.etcd.Files.KeyFile)
		certificates = append(certificates, o.etcd.Files.CAFile, o.etcd.Files.CertFile)
	}

	return routes.New(routes.Options{
		FileRoots:    o.limits.FileRoots,
		Private:      private,
		Certificates: certificates,
		Home:         homeDirectory(),
		Variables:    o.limits.Variables,
		Egress:       o.limits.Egress,
	})
}
