package objectstore

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/parts"
)

// selection says which keys an input reads: those in a folder, those that match a pattern, or one.
type selection struct {
	blob.Location
	folder  string // ends with a slash, or is empty
	pattern string // for the rest of a key; "" matches all
	single  string // the prefix, if it may also be the key of an object
}

func parseSelection(raw string) (selection, error) {
	at, err := parseLocation(raw)
	if err != nil {
		return selection{}, err
	}

	s := selection{Location: at, folder: at.Folder()}
	if star := strings.IndexByte(at.Prefix, '*'); star >= 0 {
		s.folder = at.Prefix[:strings.LastIndexByte(at.Prefix[:star], '/')+1]
		if s.pattern = at.Prefix[len(s.folder):]; at.IsFolder {
			s.pattern += "/**"
		}

		if !doublestar.ValidatePattern(s.pattern) {
			return s, fmt.Errorf("%q is not a valid pattern", s.pattern)
		}
	} else if !at.IsFolder && path.Ext(at.Prefix) != "" {
		s.single = at.Prefix
	}

	return s, nil
}

// listPrefix returns the prefix to list. It ends with a slash if possible, since policies allow "folder/*".
func (s selection) listPrefix() string {
	if s.single != "" {
		return s.single
	}

	return s.folder
}

// matches reports whether the input reads a key. As with files, it skips hidden names and manifests.
func (s selection) matches(key string) bool {
	if key == s.single {
		return true
	}

	rest, ok := strings.CutPrefix(key, s.folder)
	if !ok || rest == "" || strings.HasSuffix(rest, "/") {
		return false
	}

	for name := range strings.SplitSeq(rest, "/") {
		if strings.HasPrefix(name, ".") && name != "." && name != ".." || strings.HasPrefix(name, parts.ManifestStem) {
			return false
		}
	}

	return s.pattern == "" || doublestar.MatchUnvalidated(s.pattern, rest)
}

// urlOf names a key for people.
func (s selection) urlOf(key string) string { return s.Root + key }

var (
	partName      = regexp.MustCompile(`^(part-.*?)-\d{20}-\d{20}`)
	writeTimeName = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}\.`)
	yearFolder    = regexp.MustCompile(`^(year=)?\d{4}/`)
	// checkpointKey matches the keys of a checkpoint store, but also some that users may choose.
	checkpointKey = regexp.MustCompile(`/([a-z2-7]{16}|-doctor)/[^/]*/[^/]*/[^/]*\.json$`)
)

// partitionOf returns the partition of a key. Objects that the output wrote in order stay together: the
// parts of one source partition, and all objects that are named by their time.
//
// Positions depend on the result, so it must never change.
func partitionOf(key string, partitions int) int {
	if partitions == 1 {
		return 0
	}

	name := path.Base(key)
	if part := partName.FindStringSubmatch(name); part != nil {
		key = part[1]
	} else if writeTimeName.MatchString(name) {
		key = ""
	}

	return int(xxh3.HashString(key) % uint64(partitions))
}
