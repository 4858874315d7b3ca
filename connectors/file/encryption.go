package file

import (
	"errors"
	"fmt"
	"io"
	"maps"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/internal/crypt"
	"github.com/mqbridge/mqb/internal/typed/container"
)

// EncryptionConfig holds the keys of encrypted files.
type EncryptionConfig = crypt.Config

// compressionOf returns the compression of a file, such as gzip for the encrypted a.csv.gz.enc.
func (c *Config) compressionOf(name string) (codec.Codec, error) {
	if c.isTyped() { // the key is about the inside of such a file
		return codec.OfPath(c.Encryption.TrimExtension(name)), nil
	}

	return codec.Of(c.Compression, c.Encryption.TrimExtension(name))
}

// readHead returns enough of the beginning of a file to tell whether it is encrypted.
func readHead(f io.ReaderAt) ([]byte, error) {
	head := make([]byte, crypt.HeadBytes)
	n, err := f.ReadAt(head, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}

	return head[:n], err
}

// checkEncryption makes sure that a reader can read the first size bytes of the file together with
// what the route appends. known has the fingerprints of the keys that the file may contain.
func (w *appender) checkEncryption(size int64, known map[string]string) error {
	refuse := func(why, hint string) error {
		return connectors.Permanent(fmt.Errorf("file sink: route %s: cannot append to %s: %s", w.claim.Route, w.path, why), hint)
	}

	head, err := readHead(w.file)
	if err != nil {
		return w.wrapError("read", err)
	}

	keys := w.sink.keys
	switch {
	case size == 0:
		known = nil
	case container.OfHead(head) != "":
		return refuse("it is "+container.OfHead(head).Title(), "set that format, or write to another file")
	case keys == nil && crypt.BeginsFrame(head):
		return refuse("it is encrypted, but the output has no encryption", "set encryption, or write to another file")
	case keys != nil && crypt.CheckPlain(w.path, head) == nil:
		return refuse("it is not encrypted, but the output has encryption", "write to another file")
	case keys != nil && !crypt.CanAppend(head):
		return refuse("it is a copy of an encrypted object", "write to another file")
	}

	if keys == nil {
		return nil
	}

	// A reader has one key for each name, so it could read only a part of the file.
	own := keys.Fingerprints()
	if old, ok := known[keys.ID()]; ok && old != own[keys.ID()] {
		return refuse(fmt.Sprintf("it was written with another key named %q", keys.ID()), "use the original key, or give the new key another key_id")
	}

	w.keyFingerprints = map[string]string{keys.ID(): own[keys.ID()]}
	if known == nil && size > 0 {
		known = own // inspectFile decrypts the whole file with these
	}

	maps.Copy(w.keyFingerprints, known)
	return nil
}
