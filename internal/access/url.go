package access

import (
	"net"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

// Parameters of the URLs of databases that name a file, in lower case.
var fileParameters = []string{
	"sslrootcert", "sslcert", "sslkey", "passfile", // PostgreSQL
	"ssl-ca",                                                                                           // MySQL
	"tlscafile", "sslcertificateauthorityfile", "tlscertificatekeyfile", "sslclientcertificatekeyfile", // MongoDB
	"tlscertificatefile", "tlsprivatekeyfile",
}

// The variables that stand for credentials of the node's account. A URL without
// credentials uses them only if routes may read these variables.
const (
	PostgresPassword = "PGPASSWORD"
	AWSKey           = "AWS_ACCESS_KEY_ID"
)

// CheckURL reports whether routes may use the files and the hosts that the URL of a
// database or a store names. Its errors show no part that may be secret.
func (r *Rules) CheckURL(rawURL string) error {
	scheme, rest, ok := strings.Cut(rawURL, "://")
	if r == nil || !ok {
		return nil
	}

	if scheme == "ipc" || scheme == "unix" || scheme == "pipe" {
		if !strings.HasPrefix(rest, "/") {
			return nil // a name in the directory of the node's account
		}

		return r.CheckFile(rest) // a socket has no query, so a ? is a part of its path
	}

	rest, query, _ := strings.Cut(rest, "?")
	authority, _, _ := strings.Cut(rest, "/")
	switch scheme {
	case "file", "sled", "sqlite":
		name, err := url.PathUnescape(rest)
		if err != nil {
			return nil // the store refuses it
		}

		return r.CheckFile(name)
	case "memory":
		return nil
	}

	at := strings.LastIndexByte(authority, '@')
	for parameter := range strings.FieldsFuncSeq(query, func(c rune) bool { return strings.ContainsRune("&;#?", c) }) {
		escapedName, escapedValue, _ := strings.Cut(parameter, "=")
		name, _ := url.QueryUnescape(escapedName)
		name = strings.ToLower(strings.TrimSpace(name))
		if slices.Contains(fileParameters, name) && isAmbiguous(query, escapedValue) {
			return &Denied{
				Reason: "the parameter " + name + " is ambiguous",
				Hint:   "name a file without .., and write spaces and the characters # ? ; @ + % of the query as %XX",
			}
		}

		value, _ := url.QueryUnescape(escapedValue)
		if err := r.checkParameter(name, value, scheme == "s3" && at < 0); err != nil {
			return err
		}
	}

	if scheme == "s3" {
		return nil // the host part is a bucket name
	}

	for address := range strings.SplitSeq(authority[at+1:], ",") {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			host = strings.Trim(address, "[]")
		}

		if host == "" {
			continue
		}

		if err := r.CheckAddress(host, port); err != nil {
			return err
		}
	}

	return nil
}

// isAmbiguous reports whether a driver might open another file than the one that we check. Drivers
// differ in where a query and its values end, and an empty value selects the node's own file.
func isAmbiguous(query, escapedPath string) bool {
	path, err := url.QueryUnescape(escapedPath)
	return err != nil || path == "" || slices.Contains(strings.Split(path, "/"), "..") ||
		strings.Contains(escapedPath, "+") || strings.ContainsAny(query, "#?;@") || strings.ContainsFunc(query, unicode.IsSpace)
}

// checkParameter checks a parameter of a URL. anonymous is set for an S3 URL without
// credentials.
func (r *Rules) checkParameter(name, value string, anonymous bool) error {
	switch {
	case slices.Contains(fileParameters, name):
		return r.CheckCertificate(value)
	case name == "service" || name == "servicefile":
		return &Denied{Reason: "routes may not use a connection service file", Hint: "write its settings into the URL"}
	case name == "host" && strings.HasPrefix(value, "/"):
		return r.CheckFile(value)
	case name == "host" || name == "hostaddr":
		return r.CheckAddress(value, "")
	case name == "endpoint":
		if anonymous && r.CheckVariable(AWSKey) != nil {
			return ownIdentity("write s3://KEY:SECRET@BUCKET")
		}

		if u, err := url.Parse(value); err == nil && u.Hostname() != "" {
			return r.CheckAddress(u.Hostname(), u.Port())
		}
	}

	return nil
}

func ownIdentity(remedy string) error {
	return &Denied{
		Reason: "the AWS identity of a node is not sent to an endpoint that a route names",
		Hint:   remedy + ", or start mqbd with --allow-env " + AWSKey,
	}
}

// CheckIdentity reports whether a route without credentials of its own may send those of the
// node to an endpoint that it names. remedy says how to write credentials into the route.
func (r *Rules) CheckIdentity(remedy string) error {
	if r == nil || r.CheckVariable(AWSKey) == nil {
		return nil
	}

	return ownIdentity(remedy)
}
