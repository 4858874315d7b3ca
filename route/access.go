package route

import (
	"errors"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Access has the limits of a node: the files, variables and addresses that its routes may use. A nil
// *Access allows everything. For its methods, see [access.Rules].
type Access = access.Rules

// AccessOptions are the settings of NewAccess, such as FileRoots and Egress. For all fields, see
// [access.Options].
type AccessOptions = access.Options

// NewAccess checks the options and returns their limits.
func NewAccess(options AccessOptions) (*Access, error) { return access.New(options) }

// AccessError has the Reason why a route may not do something, and a Hint at what would allow it.
// It is an fs.ErrPermission.
type AccessError = access.Denied

// Limited is implemented by Types whose routes run under access rules, as those of a
// node do. Without rules, routes can access everything that the process can.
type Limited interface{ Access() *Access }

// What a field may name, see the tag of field.
const (
	namesFile        = "file"        // a path, also a pattern of paths
	namesCertificate = "certificate" // a file of certificates, which is only read
	namesURL         = "url"         // of a database or a store
	namesAddress     = "address"     // host or host:port, maybe after a scheme, comma separated
	namesOptions     = "options"     // pairs of librdkafka's names and values
	namesNothing     = "nothing"     // the key only looks like a file or an address
)

func accessOf(types Types) *Access {
	if l, ok := types.(Limited); ok {
		return l.Access()
	}

	return nil
}

// checkAccess applies the access rules to a field that was decoded. It comes before
// Validate, which may read files.
func (d *decoder) checkAccess(n *node, v reflect.Value, f field, path string) {
	if d.access == nil || f.names == "" {
		return
	}

	var err error
	switch value := v.Interface().(type) {
	case string:
		err = checkNamed(d.access, f.names, value)
	case []string:
		for _, item := range value {
			err = errors.Join(err, checkNamed(d.access, f.names, item))
		}
	case [][2]string:
		for _, option := range value {
			if strings.HasSuffix(option[0], ".location") {
				err = errors.Join(err, d.access.CheckCertificate(option[1]))
			}
		}
	}

	if err != nil {
		d.failDenied(n, path, err)
	}
}

// failDenied reports an error of the access rules, with its hint if it has one.
func (d *decoder) failDenied(n *node, path string, err error) {
	if denied, ok := errors.AsType[*access.Denied](err); ok {
		d.fail(n, path, denied.Reason, denied.Hint)
		return
	}

	d.fail(n, path, err.Error(), "")
}

var (
	// bareLogin matches a password in an address without a scheme, also in a list.
	bareLogin = regexp.MustCompile(`(^|,)[^/,:]*:([^/]|/[^/])*@`)
	// loginLikePort matches a password such as 12/ab, which reads as a port and a path.
	// It doesn't match an @ inside the value of a parameter.
	loginLikePort = regexp.MustCompile(`://[^/?#@]*:\d+(,[^/?#@:]*)?(/[^?]*|[/?][^=]*|[/?].*=|#.*)@`)
	// urlLogin matches the user and the password of a URL, which may contain commas.
	urlLogin = regexp.MustCompile(`://[^/?#]*@`)
)

// The error for a match of loginLikePort.
const (
	unescapedLogin     = "has an @ after its host"
	unescapedLoginHint = "in a password, write / as %2F, ? as %3F and # as %23; in a path, write @ as %40"
)

// checkLogin refuses an address in which MaskURL would not find the password.
func (d *decoder) checkLogin(n *node, f field, path string) {
	switch masked := MaskURL(n.text); {
	case f.names == namesAddress && bareLogin.MatchString(masked):
		d.fail(n, path, "has a password but no scheme", "write scheme://user:password@host, or use the keys username and password")
	case (f.names == namesAddress || f.names == namesURL) && loginLikePort.MatchString(masked):
		d.fail(n, path, unescapedLogin, unescapedLoginHint)
	}
}

func checkNamed(rules *Access, names, value string) error {
	switch names {
	case namesFile:
		if value == "" || value == "-" {
			return nil // nothing, or a standard stream
		}

		return rules.CheckFile(fixedPart(value))
	case namesCertificate:
		if value != "" {
			return rules.CheckCertificate(value)
		}
	case namesURL:
		return rules.CheckURL(value)
	case namesAddress:
		for address := range strings.SplitSeq(urlLogin.ReplaceAllString(value, "://"), ",") {
			_, rest, ok := strings.Cut(address, "://")
			if !ok {
				rest = strings.TrimSpace(address)
			}

			if err := rules.CheckURL("any://" + rest); err != nil {
				return err
			}
		}
	}

	return nil
}

// fixedPart is the directory that all paths of a pattern or a template are in. A path
// without either stays as it is.
func fixedPart(path string) string {
	path = filepath.Clean(path)
	at := strings.IndexAny(path, "*?[{")
	if at < 0 {
		return path
	}

	return filepath.Dir(path[:at] + "x")
}

// checkVariables refuses ${env:NAME} in a route, wherever it is, unless the rules
// allow the variable. It is stricter than templates: it also refuses the escaped form $${env:NAME}.
func (d *decoder) checkVariables(n *node) {
	if d.access == nil || n == nil {
		return
	}

	d.checkTokens(n, n.text)
	for _, item := range n.items {
		d.checkVariables(item)
	}

	for _, e := range n.entries {
		d.checkTokens(e.value, e.key) // a mapping may become a template as a whole
		d.checkVariables(e.value)
	}
}

func (d *decoder) checkTokens(place *node, text string) {
	for _, rest := range strings.Split(text, "${")[1:] {
		inner, _, _ := strings.Cut(rest, "}")
		token, _ := expr.ParseToken(inner) // the template reports mistakes
		if token.Namespace != "env" || token.Selector == "" {
			continue
		}

		if denied, ok := errors.AsType[*access.Denied](d.access.CheckVariable(token.Selector)); ok {
			d.fail(place, "", denied.Reason, denied.Hint)
		}
	}
}
