package datadir

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/stateformat"
)

// copyIDFormat is the version of the rules that name a copy. Ids of version 1 are copy-HASH, and
// those of a later version N are copy-vN-HASH.
//
// If a copy got another id, --resume would start it again and write its records twice. So the
// rules in this file must never change. That is why they don't use route.MaskURL, which learns
// about new secrets.
const copyIDFormat = 1

func idFormatOf(id string) int {
	format := 1
	_, _ = fmt.Sscanf(id, "copy-v%d-", &format)
	return format
}

// idRules remove the secrets from the URIs of a copy.
type idRules struct {
	userOfText, userOfURL *regexp.Regexp
	// hostEnd has the characters that end the port of a host.
	hostEnd string
	// decodesURLs: percent-encoded URLs in parameters are decoded and masked too.
	decodesURLs bool
}

var (
	ReleasedRules = idRules{
		userOfText: regexp.MustCompile(`(://[^/?#\s:]*):(\S*)@`), userOfURL: regexp.MustCompile(`(?s)(://[^/?#:]*):(.*)@`),
		hostEnd: "@/?#", decodesURLs: true,
	}
	// PreviewRules are those of builds before the first release. They only find existing copies.
	PreviewRules = idRules{
		userOfText: regexp.MustCompile(`(://[^/?#\s:@]*):(\S*)@`), userOfURL: regexp.MustCompile(`(?s)(://[^/?#:@]*):(.*)@`),
		hostEnd: ",/?#",
	}

	wholeURL  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:(//|\?)`)
	keyOfText = regexp.MustCompile(`([?&;])([^=&;#\s?]*)=([^&;#\s]*)`)
	keyOfURL  = regexp.MustCompile(`([?&;])([^=&;#?]*)=([^&;#]*)`)
	dsnSecret = regexp.MustCompile(`(?i)\b((?:ssl)?pass(?:word|wd)?|pwd)(\s*=\s*)('(?:[^'\\]|\\.)*'|[^\s'&;]\S*)`)

	secretWords = []string{"pass", "pwd", "secret", "token", "key", "signature", "credential", "authorization"}
)

// CopyID names a copy by what it copies, so that --resume finds it again. Passwords are left out,
// since they may change. The directory is included, since paths may be relative to it.
func (r idRules) CopyID(dir, from, to, filter string) string {
	sum := sha256.Sum256([]byte(strings.Join([]string{dir, r.mask(from), r.mask(to), filter}, "\x00")))
	return "copy-" + hex.EncodeToString(sum[:6])
}

func (r idRules) mask(uri string) string {
	user, key := r.userOfText, keyOfText
	if wholeURL.MatchString(uri) {
		user, key = r.userOfURL, keyOfURL
	}

	uri = user.ReplaceAllStringFunc(uri, func(match string) string {
		groups := user.FindStringSubmatch(match)
		host, rest := groups[1], groups[2]
		if !r.beginsWithPort(rest) {
			return host + ":***@"
		}

		at := strings.IndexAny(rest, ",/?#")
		return host + ":" + rest[:at] + r.mask(rest[at:]+"@")
	})

	uri = key.ReplaceAllStringFunc(uri, func(match string) string {
		name, value, _ := strings.Cut(match, "=")
		if isSecretParameter(name[1:]) {
			return name + "=***"
		}

		if inner, err := url.PathUnescape(value); r.decodesURLs && err == nil && inner != value && strings.Contains(inner, "://") {
			return name + "=" + r.mask(inner)
		}

		return match
	})

	return dsnSecret.ReplaceAllString(uri, "${1}${2}***")
}

func (r idRules) beginsWithPort(text string) bool {
	end := strings.IndexAny(text, r.hostEnd)
	if end < 0 || text[end] == '@' {
		return false
	}

	port, _, _ := strings.Cut(text[:end], ",")
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number > 0
}

func isSecretParameter(name string) bool {
	if decoded, err := url.QueryUnescape(name); err == nil {
		name = decoded
	}

	name = strings.ToLower(name)
	return name == "sig" || slices.ContainsFunc(secretWords, func(word string) bool { return strings.Contains(name, word) })
}

// CopiesDir is the directory below --data-dir with the state of each copy.
const CopiesDir = "copies"

// FindCopy returns the id of a copy and the directory of its state below root. A copy that an
// earlier build began keeps its id.
func FindCopy(root, from, to, filter string) (id, dir string) {
	workDir, _ := os.Getwd()
	id = ReleasedRules.CopyID(workDir, from, to, filter)
	earlier := PreviewRules.CopyID(workDir, from, to, filter)
	if !HasState(filepath.Join(root, CopiesDir, id)) && HasState(filepath.Join(root, CopiesDir, earlier)) {
		id = earlier
	}

	return id, filepath.Join(root, CopiesDir, id)
}

// CheckCopyFormat refuses a copy whose state a newer release may have written. If any copy below
// root has a newer id, nobody can tell whether it is this one.
func CheckCopyFormat(ctx context.Context, root, id string) error {
	entries, _ := os.ReadDir(filepath.Join(root, CopiesDir))
	for _, entry := range entries {
		what := "the id of the copy in " + filepath.Join(root, CopiesDir, entry.Name())
		if err := stateformat.Check(what, idFormatOf(entry.Name()), copyIDFormat); err != nil {
			return err
		}
	}

	dir := filepath.Join(root, CopiesDir, id)
	if !HasState(dir) {
		return nil
	}

	cat, closeState, err := Open(dir)
	if err == nil {
		defer closeState()
		_, err = cat.Get(ctx, id)
	}

	if errors.As(err, new(*stateformat.TooNewError)) {
		return fmt.Errorf("the state of this copy in %s: %w", dir, err)
	}

	return nil // the copy itself reports other errors
}
