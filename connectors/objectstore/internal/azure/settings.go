package azure

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
	"github.com/mqbridge/mqb/internal/security/access"
)

// The account that every Azurite has. Microsoft publishes its key.
const (
	emulatorAccount = "devstoreaccount1"
	emulatorKey     = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==" // #nosec G101 -- public
)

var errAccountName = errors.New("the name of a storage account has only lower-case letters and digits")

// settings say where a container is, and how to authenticate.
type settings struct {
	account, container string
	endpoint, suffix   string

	connection, key, signature     string
	tenant, clientID, clientSecret string
	isAnonymous                    bool
	hasOwnLogin                    bool // the credentials are those of the route
}

// complete adds the environment to the settings of a URL.
func (s *settings) complete(rules *access.Rules) (err error) {
	if err := access.Azure.CheckIdentity(rules); err != nil && s.endpoint != "" && !s.hasOwnLogin {
		return err
	}

	if s.connection != "" {
		err = s.readConnectionString()
	} else {
		err = s.readEnvironment()
	}

	switch {
	case err != nil:
		return err
	case s.account == "" && (s.endpoint == "" || s.key != ""):
		return errors.New("the storage account is unknown (add ?account=NAME to the URL, or set AZURE_STORAGE_ACCOUNT_NAME)")
	case s.account != "" && !accountName.MatchString(s.account):
		return errAccountName
	}

	s.endpoint, err = rest.Endpoint(cmp.Or(s.endpoint, "https://"+s.account+".blob."+cmp.Or(s.suffix, "core.windows.net")))
	return err
}

// readEnvironment knows the variables of mq-bridge and of the Azure CLI.
func (s *settings) readEnvironment() error {
	node := settings{
		account:    rest.Variable("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"),
		endpoint:   rest.Variable("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
		key:        rest.Variable("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_MASTER_KEY", "AZURE_STORAGE_KEY"),
		signature:  rest.Variable("AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_SAS_KEY"),
		connection: rest.Variable("AZURE_STORAGE_CONNECTION_STRING"),
	}
	switch {
	case node.connection != "":
		if err := node.readConnectionString(); err != nil {
			return fmt.Errorf("AZURE_STORAGE_CONNECTION_STRING: %w", err)
		}
	case rest.IsOn("AZURE_STORAGE_USE_EMULATOR"):
		node.useEmulator()
	case rest.IsOn("AZURE_USE_FABRIC_ENDPOINT"):
		node.suffix = "fabric.microsoft.com"
	}

	if s.account != "" && node.account != "" && s.account != node.account {
		return nil // the endpoint of another account would get the records
	}

	s.account, s.endpoint, s.suffix = cmp.Or(s.account, node.account), cmp.Or(s.endpoint, node.endpoint), cmp.Or(s.suffix, node.suffix)
	if !s.hasOwnLogin {
		s.key, s.signature, s.isAnonymous = node.key, node.signature, rest.IsOn("AZURE_SKIP_SIGNATURE")
	}

	return nil
}

func (s *settings) useEmulator() {
	s.account, s.key = cmp.Or(s.account, emulatorAccount), cmp.Or(s.key, emulatorKey)
	server := cmp.Or(rest.Variable("AZURITE_BLOB_STORAGE_URL"), "http://127.0.0.1:10000")
	s.endpoint = cmp.Or(s.endpoint, strings.TrimSuffix(server, "/")+"/"+s.account)
}

// readConnectionString is ours because the SDK doesn't tell which account a string names.
func (s *settings) readConnectionString() error {
	fields := map[string]string{}
	for field := range strings.SplitSeq(s.connection, ";") {
		name, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		fields[strings.ToLower(name)] = value
	}

	account := fields["accountname"]
	if u, err := url.Parse(fields["blobendpoint"]); err == nil && account == "" && accountHost.MatchString(u.Host) {
		account, _, _ = strings.Cut(u.Host, ".")
	}

	if s.account != "" && account != "" && s.account != account {
		return fmt.Errorf("the connection string is not that of the account %s", s.account)
	}

	s.account, s.endpoint, s.suffix = cmp.Or(s.account, account), cmp.Or(s.endpoint, fields["blobendpoint"]), cmp.Or(s.suffix, fields["endpointsuffix"])
	s.key, s.signature = fields["accountkey"], fields["sharedaccesssignature"]
	if strings.EqualFold(fields["usedevelopmentstorage"], "true") {
		s.useEmulator()
	}

	if s.key == "" && s.signature == "" {
		return errors.New("the connection string needs AccountKey or SharedAccessSignature")
	}

	return nil
}
