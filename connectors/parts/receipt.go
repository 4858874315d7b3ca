package parts

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"

	"github.com/mqbridge/mqb/connectors"
)

// Readers of data lakes skip names that begin with an underscore.
const (
	receiptFolder    = ManifestStem + "s/"
	receiptExtension = "receipt"
)

// maxReceiptBytes bounds the list of parts in a receipt.
const maxReceiptBytes = 256 << 20

// FolderPlace is a LabelPlace whose names may have any folders, and whose spools can be read. Folders and
// formats with a schema need one.
type FolderPlace interface {
	LabelPlace
	// EachIn is EachPart for one folder, which ends with a slash and need not exist.
	EachIn(ctx context.Context, folder, stem string, fn func(name string, size int64) error) error
	// Open reads a file of any size.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
}

// UploadAborter is a FolderPlace that keeps the unfinished uploads of a dead run.
type UploadAborter interface {
	AbortUploads(ctx context.Context, name string, size int64) error
}

// receipt is the first line of a file that stands for a set of parts. Creating that file decides that the
// parts will exist. An empty file blocks its name.
type receipt struct {
	V int `json:"v"`
	// ID and Content are those of a Label.
	ID      string `json:"id"`
	Content string `json:"content"`
	// Digest covers the messages, and how they are divided into parts.
	Digest string   `json:"digest"`
	Parts  []string `json:"parts"`
	// HasCopies means that the parts follow the line, each after its size in 8 bytes, big-endian.
	HasCopies bool `json:"has_copies,omitempty"`
	// IsComplete replaces HasCopies when all parts exist.
	IsComplete bool `json:"complete,omitempty"`
}

func (r *receipt) line() []byte {
	text, _ := json.Marshal(r) // its types can't fail
	return append(text, '\n')
}

// decodeReceipt leaves from after the first line. A blocked name gives a zero receipt.
func decodeReceipt(name string, from *bufio.Reader) (*receipt, error) {
	var line []byte
	err := bufio.ErrBufferFull
	for errors.Is(err, bufio.ErrBufferFull) && len(line) < maxReceiptBytes {
		var more []byte
		more, err = from.ReadSlice('\n')
		line = append(line, more...)
	}

	stored := new(receipt)
	switch {
	case err != nil && err != io.EOF: //nolint:errorlint // a broken download may wrap io.EOF
		return nil, err
	case len(line) == 0:
		return stored, nil
	}

	if err := CheckManifest(name, line); err != nil {
		return nil, err
	}

	err = json.Unmarshal(line, stored)
	for _, part := range stored.Parts {
		if !fs.ValidPath(part) || !isInSet(part) {
			err = fmt.Errorf("%q is not the name of a part", part)
		}
	}

	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("the receipt is damaged: %w", err), "restore it")
	}

	return stored, nil
}

func isReceipt(name string) bool {
	folder, base := path.Split(name)
	return folder == receiptFolder && path.Ext(base) == "."+receiptExtension
}

// layoutMark begins the extension of a receipt. With it, outputs of other formats or folders in the same
// place don't compete for a name.
func (o Options) layoutMark() string {
	sum := sha256.Sum256(fmt.Append(nil, o.Extension(), o.folderConfig().Folders, o.DateLayout))
	return fmt.Sprintf("%x.", sum[:4])
}

// setMark begins the extension of a part in a set. Later rounds sort after earlier ones. Each folder has
// another mark, since a file system that ignores case makes one folder of two.
func setMark(digest, folder string, round int) string {
	sum := sha256.Sum256([]byte(digest + folder))
	if round == 0 {
		return fmt.Sprintf("s%x.", sum[:8])
	}

	return fmt.Sprintf("s%x_%06d.", sum[:8], round)
}

var setPartPattern = regexp.MustCompile(`-\d{20}\.s[0-9a-f]{16}(_\d+)?\.[^-/]+$`)

func isInSet(name string) bool { return setPartPattern.MatchString(name) }

// receiptListing lists receipts in place of their parts, so that nobody has to search all folders.
type receiptListing struct {
	FolderPlace
}

func (p receiptListing) EachPart(ctx context.Context, stem string, fn func(string, int64) error) error {
	err := p.FolderPlace.EachPart(ctx, stem, func(name string, size int64) error {
		if isInSet(name) {
			return nil
		}

		return fn(name, size)
	})
	if err != nil {
		return err
	}

	return p.EachIn(ctx, receiptFolder, stem, fn)
}
