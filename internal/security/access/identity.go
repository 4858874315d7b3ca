package access

import (
	"slices"
	"strings"
)

// Cloud is a provider at which a node may have an identity of its own.
type Cloud struct {
	name string
	// variable stands for the identity. Routes that may read it may send the identity anywhere.
	variable string
	// logins are the parameters with which a URL doesn't need the identity. remedy names them.
	logins []string
	remedy string
}

// The clouds of object stores.
var (
	aws    = &Cloud{name: "AWS", variable: AWSKey, remedy: "write s3://KEY:SECRET@BUCKET"}
	Google = &Cloud{
		name: "Google", variable: "GOOGLE_APPLICATION_CREDENTIALS", logins: []string{"service_account_key", "anonymous"},
		remedy: "add service_account_key or anonymous=true to the URL",
	}
	Azure = &Cloud{
		name: "Azure", variable: "AZURE_CLIENT_ID", logins: []string{"account_key", "sas_token", "sig", "connection_string", "client_secret", "anonymous"},
		remedy: "add account_key, sas_token or client_secret to the URL",
	}
)

// bucketSchemes are the schemes of URLs that have a bucket in place of a host.
var bucketSchemes = map[string]*Cloud{
	"s3": aws, "s3a": aws, "gs": Google, "gcs": Google,
	"az": Azure, "azure": Azure, "adl": Azure, "abfs": Azure, "abfss": Azure,
}

// hasLogin reports whether a URL brings its own credentials.
func (c *Cloud) hasLogin(authority, query string) bool {
	if c == aws {
		return strings.Contains(authority, "@")
	}

	return slices.ContainsFunc(c.logins, func(name string) bool { return strings.Contains("&"+query, "&"+name+"=") })
}

// CheckIdentity reports whether a route without credentials of its own may send the credentials of the
// node to an endpoint that it names.
func (c *Cloud) CheckIdentity(r *Rules) error {
	if r.CheckVariable(c.variable) == nil {
		return nil
	}

	return &Denied{
		Reason: "the " + c.name + " identity of a node is not sent to an endpoint that a route names",
		Hint:   c.remedy + ", or start mqbd with --allow-env " + c.variable,
	}
}

// CheckIdentity is [Cloud.CheckIdentity] for AWS. remedy says how to write credentials into the route.
func (r *Rules) CheckIdentity(remedy string) error {
	cloud := Cloud{name: aws.name, variable: aws.variable, remedy: remedy}
	return cloud.CheckIdentity(r)
}
