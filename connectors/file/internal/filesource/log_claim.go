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
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// claimedFiles is how many rotated files a claim lists. Only the newest ones may yet be written to, or get a
// new time from their compression.
const claimedFiles = 8

const claimedBytes = 1 << 20

// claimMark comes before the logClaim in an identity.
const claimMark = "~"

// logClaim is what the first claim of a log has seen, beside the identity of its first file. It is zero if an older release made it.
type logClaim struct {
	Born int64 `json:"born,omitempty"`
	// Sum covers up to claimedBytes of the text, if that has a record. It serves as proof until a position is committed.
	Sum records.Checksum `json:"sum,omitzero"`

	// A file without a record can't be recognized after a rotation. So it is claimed as an empty one, with the rotated files that
	// exist. Modified is its own time, Rotated has the checksums of the newest ones, and Older is the time of the next one.
	Modified int64              `json:"modified,omitempty"`
	Rotated  []records.Checksum `json:"rotated,omitempty"`
	Older    int64              `json:"older,omitempty"`
}

// encode adds the claim to an identity, in a place that older releases ignore.
func (c logClaim) encode(id records.Identity) string {
	encoded, _ := json.Marshal(c) // it has only numbers and text
	text := id.String()
	at := strings.LastIndexByte(text, ':')

	return text[:at] + claimMark + base64.RawURLEncoding.EncodeToString(encoded) + text[at:]
}

func parseLogClaim(identity string) (claim logClaim, _ error) {
	_, encoded, hasClaim := strings.Cut(identity, claimMark)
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
			return "", remedy.Advice(remedy.FileDeleted).Attach(disk.GapError(fmt.Errorf("%s was deleted before it was read", path)))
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

	text, err := s.SumText(ctx, f, claimedBytes)
	if !text.HasRecord || !s.isSame(f, id) {
		return recorded, err
	}

	at.claim.Sum = text.Sum
	return at.claim.encode(id), err
}

// claimLog returns the identity of a log that was never read.
func (s *Source) claimLog(ctx context.Context, path string) (string, error) {
	f, err := s.openOldest(ctx, path)
	if err != nil {
		return "", err
	}

	defer f.Close()
	claim := logClaim{Born: birthTime(f)}
	info, statErr := f.Stat()
	id, idErr := records.ReadIdentity(f, s.Shared, records.HeadBytes)
	text, sumErr := s.SumText(ctx, f, claimedBytes)

	switch err := cmp.Or(statErr, idErr, sumErr); {
	case err != nil:
		return "", err
	case !s.isSame(f, id):
		return "", errMoved
	case text.HasRecord || text.HasMore:
		claim.Sum = text.Sum
		return claim.encode(id), nil
	case f.Name() != path:
		return claim.encode(id), nil
	}

	if err := s.listExisting(ctx, path, &claim); errors.Is(err, fs.ErrPermission) {
		return claim.encode(id), nil // only the file may be read, not its folder
	} else if err != nil {
		return "", err
	}

	// If the log has changed meanwhile, a listed file may have lines from after the claim.
	if now, err := os.Stat(path); err != nil || !os.SameFile(now, info) || now.Size() != info.Size() || !now.ModTime().Equal(info.ModTime()) {
		return "", errMoved
	}

	claim.Modified = max(info.ModTime().UnixNano(), 1)
	id, err = records.ReadIdentity(f, s.Shared, 0)
	return claim.encode(id), err
}

// listExisting adds the rotated files of a log to its claim.
func (s *Source) listExisting(ctx context.Context, path string, claim *logClaim) error {
	_, rotated, err := s.listLog(path)
	slices.SortFunc(rotated, func(a, b logFile) int { return cmp.Compare(b.modified(), a.modified()) })
	for _, file := range rotated {
		if len(claim.Rotated) == claimedFiles {
			claim.Older = file.modified()
			break
		}

		// The log begins in its oldest file with records that the path matches, so such a file is new.
		if sum, err := file.sumBeginning(ctx); err != nil {
			return err
		} else if sum.End > 0 && (file.name.shape != "" || s.partitionAt(file.path) == "") {
			claim.Rotated = append(claim.Rotated, sum)
		}
	}

	return err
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

// sumBeginning returns the checksum of up to claimedBytes of the file's text. It is zero if the file has none that may be read.
func (l *logFile) sumBeginning(ctx context.Context) (records.Checksum, error) {
	var text records.Text
	_, err := l.check(func(f *os.File) (_ bool, err error) {
		text, err = l.source.sumText(ctx, f, claimedBytes)
		return true, err
	})
	if errors.Is(err, fs.ErrPermission) {
		err = nil
	}

	return text.Sum, err
}

// isBeforeEmpty reports whether a rotated file had its text before the log was found empty.
func (p logPosition) isBeforeEmpty(ctx context.Context, file *logFile) (bool, error) {
	if p.claim.Modified == 0 {
		return file.modified() <= p.Log.Modified, nil
	}

	if file.modified() <= p.claim.Older {
		return true, nil
	}

	sum, err := file.sumBeginning(ctx)
	return slices.Contains(p.claim.Rotated, sum) || sum.End == 0 && file.modified() <= p.claim.Modified, err
}
