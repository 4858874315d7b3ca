package azure

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

var (
	// accountHost matches only hosts of Microsoft, which may get the identity of the node.
	accountHost   = regexp.MustCompile(`^([a-z0-9-]+)\.(?:blob|dfs)\.(core\.windows\.net|core\.usgovcloudapi\.net|core\.chinacloudapi\.cn|fabric\.microsoft\.com)$`)
	accountName   = regexp.MustCompile(`^[a-z0-9-]+$`)
	containerName = regexp.MustCompile(`^\$?[\w-]+$`)
)

// signatureFields are the parameters of a shared access signature (SAS).
var signatureFields = strings.Fields("sig sv ss srt sr sp st se sip spr si sdd ses skoid sktid skt ske sks skv saoid suoid sduoid skdutid scid rscc rscd rsce rscl rsct")

// Parse reads a URL in one of these forms:
//
//	az://container/prefix?account=name
//	abfss://container@name.dfs.core.windows.net/prefix
//	https://name.blob.core.windows.net/container/prefix
func Parse(raw string) (blob.Location, error) {
	u, parameters, err := blob.ParseURL(raw)
	if err != nil {
		return blob.Location{}, err
	}

	given, err := readParameters(parameters)
	if err != nil {
		return blob.Location{}, err
	}

	path, err := given.readAddress(u)
	if err != nil {
		return blob.Location{}, err
	}

	at := blob.NewLocation("az://"+given.container+"/", path)
	at.Server, at.Account = given.endpoint, given.account
	at.Open = func(_ context.Context, options blob.Options) (blob.Store, error) { return open(at, given, options) }
	return at, nil
}

// IsAccountURL reports whether the host of a URL is that of a storage account.
func IsAccountURL(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && accountHost.MatchString(strings.ToLower(u.Host))
}

// readAddress notes the container and the account, and returns the path in the container.
func (s *settings) readAddress(u *url.URL) (path string, err error) {
	if _, hasPassword := u.User.Password(); hasPassword {
		return "", errors.New("the key of an account belongs in the parameter account_key")
	}

	s.container, path = u.Host, u.Path
	switch host := accountHost.FindStringSubmatch(strings.ToLower(u.Host)); {
	case host == nil && u.User != nil:
		return "", errors.New("the host must be that of an Azure account, such as name.blob.core.windows.net: name other servers with ?endpoint=")
	case host == nil:
	case s.account != "" && s.account != host[1]:
		return "", errors.New("the host and the parameter account name different accounts")
	default:
		s.account, s.suffix, s.container = host[1], host[2], u.User.Username()
		if u.User == nil {
			s.container, path, _ = strings.Cut(strings.TrimPrefix(path, "/"), "/")
		}
	}

	if !containerName.MatchString(s.container) {
		return "", errors.New("the URL must name a container")
	}

	return path, nil
}

// readParameters doesn't look into secrets, which may still be placeholders.
func readParameters(p blob.Parameters) (s settings, err error) {
	// A signature may be pasted as it is, with or without sas_token= before it.
	for _, name := range signatureFields {
		if p[name] != "" {
			p["sas_token"] += "&" + name + "=" + url.QueryEscape(p[name])
			delete(p, name)
		}
	}

	login, err := p.Login("account_key", "sas_token", "connection_string", "client_secret")
	unknown := p.Allow("account", "account_key", "sas_token", "connection_string", "tenant_id", "client_id", "client_secret", "anonymous", "endpoint")
	s = settings{
		account: p["account"], key: p["account_key"], signature: p["sas_token"], connection: p["connection_string"],
		tenant: p["tenant_id"], clientID: p["client_id"], clientSecret: p["client_secret"], isAnonymous: login == "anonymous", hasOwnLogin: login != "",
	}
	switch {
	case unknown != nil || err != nil:
		return s, cmp.Or(unknown, err)
	case s.account != "" && !accountName.MatchString(s.account):
		return s, errAccountName
	case (s.tenant == "") != (s.clientSecret == "") || (s.clientID == "") != (s.clientSecret == ""):
		return s, errors.New("a service principal needs tenant_id, client_id and client_secret")
	}

	s.endpoint, err = rest.Endpoint(p["endpoint"])
	return s, err
}

// encodeSignature returns a SAS as a query. Portals and programs differ in what they escape.
func encodeSignature(signature string) (string, error) {
	fields, err := blob.ParseQuery(strings.TrimPrefix(signature, "?"))
	if err != nil || fields["sig"] == "" {
		return "", errors.New("the shared access signature must have the form sv=…&sig=…")
	}

	query := url.Values{}
	for name, value := range fields {
		query.Set(name, value)
	}

	return query.Encode(), nil
}
