package filesource

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
)

// claimedFiles is how many rotated files a claim lists. Only the newest ones may yet be written to, or get a
// new time from their compression.
const claimedFiles = 8

const claimedBytes = 1 << 20

// logClaim is what the first claim of a log has seen, beside the identity of its first file. It is zero if an older release made it.
type logClaim struct {
	Born int64 `json:"born,omitempty"`
	// Sum covers up to claimedBytes of the text, if that has a record. It stands in until a position is committed.
	Sum records.Checksum `json:"sum,omitzero"`

	// An empty file can't be recognized after a rotation. So for one, the claim records which rotated files exist.
	// Modified is the time of the empty file, Heads has hashes of the newest ones, and Older is the time of the next one.
	Modified int64    `json:"modified,omitempty"`
	Heads    []string `json:"heads,omitempty"`
	Older    int64    `json:"older,omitempty"`
}

// encode adds the claim to an identity, in a place that older releases ignore.
func (c logClaim) encode(id records.Identity) string {
	encoded, _ := json.Marshal(c) // it has only numbers and text
	text := id.String()
	at := strings.LastIndexByte(text, ':')

	return text[:at] + "~" + base64.RawURLEncoding.EncodeToString(encoded) + text[at:]
}

func parseLogClaim(identity string) (claim logClaim, _ error) {
	_, encoded, hasClaim := strings.Cut(identity, "~")
	if !hasClaim {
		return claim, nil
	}

	encoded, _, _ = strings.Cut(encoded, ":")
	decoded, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(decoded, &claim) != nil {
		return claim, fmt.Errorf("%w: source identity %q is not that of a file", checkpoint.ErrForeign, identity)
	}

	return claim, nil
}

// identifyLog is Identify for text files that stay. The identity grows with the file until it covers the first 4 KiB.
func (s *Source) identifyLog(ctx context.Context, path, recorded string) (string, error) {
	if recorded != "" {
		return s.extendIdentity(ctx, path, recorded)
	}

	for ctx.Err() == nil {
		switch identity, err := s.claimLog(ctx, path); {
		case errors.Is(err, errMoved):
		case !errors.Is(err, fs.ErrNotExist):
			return identity, err
		case len(parseRotated(filepath.Base(path))) > 0:
			return "", nil // Open knows whether unread records were lost
		default:
			return "", disk.GapError(fmt.Errorf("%s was deleted before it was read", path))
		}
	}

	return "", ctx.Err()
}

// extendIdentity leaves the identity as it is if the file has left its path. Open then searches for it.
func (s *Source) extendIdentity(ctx context.Context, path, recorded string) (string, error) {
	at, err := parseLogPosition(checkpoint.Record{Source: recorded})
	if err != nil {
		return "", err
	}

	f, err := disk.OpenRegular(s.Spec.Access, path)
	if errors.Is(err, fs.ErrNotExist) {
		return recorded, nil
	} else if err != nil {
		return "", err
	}

	defer f.Close()
	id, err := records.ReadIdentity(f, s.Shared, records.HeadBytes)
	if err != nil || id == at.id || !s.isSame(f, at.id) || !s.hasInodeOf(f, at.trace()) {
		return recorded, err
	}

	if at.wasEmpty() { // the log may have been copied and emptied since, so these lines may not be its first ones
		if view, err := s.viewLog(ctx, path, at); err != nil || len(view.files)+len(view.others) > 0 {
			return recorded, nil //nolint:nilerr // Open meets the error too
		}
	}

	return s.claimText(ctx, f, id, at.claim)
}

// claimText returns the identity of a file that has content.
func (s *Source) claimText(ctx context.Context, f *os.File, id records.Identity, claim logClaim) (string, error) {
	text, err := s.SumText(ctx, f, claimedBytes)
	if text.HasRecord && s.isSame(f, id) {
		claim.Sum = text.Sum
	}

	return claim.encode(id), err
}

// claimLog returns the identity of a log that was never read.
func (s *Source) claimLog(ctx context.Context, path string) (string, error) {
	f, err := s.openOldest(ctx, path)
	if err != nil {
		return "", err
	}

	defer f.Close()
	claim := logClaim{Born: birthTime(f)}
	id, err := records.ReadIdentity(f, s.Shared, records.HeadBytes)
	if err != nil {
		return "", err
	}

	if id.HeadLen > 0 {
		return s.claimText(ctx, f, id, claim)
	}

	live, rotated, err := s.listLog(path)
	if err != nil {
		return "", err
	}

	slices.SortFunc(rotated, func(a, b logFile) int { return cmp.Compare(b.modified(), a.modified()) })
	for _, file := range rotated {
		if len(claim.Heads) == claimedFiles {
			claim.Older = file.modified()
			break
		}

		// The log begins in its oldest file with records that the path matches, so such a file is new.
		if head, err := file.hashHead(); err != nil {
			return "", err
		} else if head != "" && (file.name.shape != "" || s.partitionAt(file.path) == "") {
			claim.Heads = append(claim.Heads, head)
		}
	}

	if live == nil || live.id != id {
		return "", errMoved
	}

	// A file that is older than the listing is not from before the claim if the log was written to meanwhile.
	if now, err := f.Stat(); err != nil || now.Size() > 0 || now.ModTime().UnixNano() != live.modified() || !s.holdsFile(path, live) {
		return "", cmp.Or(err, errMoved)
	}

	claim.Modified = max(live.modified(), 1)
	return claim.encode(id), nil
}

// openOldest opens the file in which a new log begins: the oldest one that the configured path matches.
func (s *Source) openOldest(ctx context.Context, path string) (*os.File, error) {
	if s.glob == "" {
		return disk.OpenRegular(s.Spec.Access, path)
	}

	view, err := s.viewLog(ctx, path, logPosition{})
	if err != nil {
		return nil, err
	}

	for _, file := range view.files {
		if s.partitionAt(file.path) == "" {
			continue
		}

		if f, err := view.openUnlessRedundant(ctx, &file); f != nil || err != nil {
			return f, err
		}
	}

	if view.live == nil {
		return nil, os.ErrNotExist
	}

	return view.live.open()
}

// hashHead returns a hash of the beginning of the file's text, or "" if it has none that may be read.
func (l *logFile) hashHead() (hash string, err error) {
	_, err = l.check(func(f *os.File) (bool, error) {
		if head := l.source.readHead(f); len(head) > 0 {
			hash = disk.HashOf(head)
		}

		return true, nil
	})
	if errors.Is(err, fs.ErrPermission) {
		return "", nil
	}

	return hash, err
}

// isBeforeEmpty reports whether a rotated file had its text before the log was found empty.
func (p logPosition) isBeforeEmpty(file *logFile) (bool, error) {
	if p.claim.Modified == 0 {
		return file.modified() <= p.Log.Modified, nil
	}

	if file.modified() <= p.claim.Older {
		return true, nil
	}

	head, err := file.hashHead()
	return slices.Contains(p.claim.Heads, head) || head == "" && file.modified() <= p.claim.Modified, err
}
