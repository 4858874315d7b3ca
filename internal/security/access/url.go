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

// RDSParameter makes the URL of a database log in with the node's AWS identity. RDSRemedy is the alternative.
const (
	RDSParameter = "rds_iam"
	RDSRemedy    = "use a password instead of " + RDSParameter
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

	at, provider := strings.LastIndexByte(authority, '@'), bucketSchemes[scheme]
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

		if name == "endpoint" && provider != nil && !provider.hasLogin(authority, query) {
			if err := provider.CheckIdentity(r); err != nil {
				return err
			}
		}

		value, _ := url.QueryUnescape(escapedValue)
		if err := r.checkParameter(name, value); err != nil {
			return err
		}
	}

	if provider != nil {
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

// checkParameter checks a parameter of a URL.
func (r *Rules) checkParameter(name, value string) error {
	switch {
	case name == "sslrootcert" && value == "system": // not a file
	case slices.Contains(fileParameters, name):
		return r.CheckCertificate(value)
	case name == RDSParameter:
		return r.CheckIdentity(RDSRemedy)
	case name == "service" || name == "servicefile":
		return &Denied{Reason: "routes may not use a connection service file", Hint: "write its settings into the URL"}
	case name == "host" && strings.HasPrefix(value, "/"):
		return r.CheckFile(value)
	case name == "host" || name == "hostaddr":
		return r.CheckAddress(value, "")
	case name == "endpoint":
		if u, err := url.Parse(value); err == nil && u.Hostname() != "" {
			return r.CheckAddress(u.Hostname(), u.Port())
		}
	}

	return nil
}
