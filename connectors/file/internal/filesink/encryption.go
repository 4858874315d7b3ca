package filesink

import (
	"fmt"
	"maps"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/internal/typed/container"
)

// checkEncryption makes sure that a reader can read the first size bytes of the file together with
// what the route appends. known has the fingerprints of the keys that the file may contain.
func (w *Appender) checkEncryption(size int64, known map[string]string) error {
	refuse := func(why, hint string) error {
		return connectors.Permanent(fmt.Errorf("file sink: route %s: cannot append to %s: %s", w.claim.Route, w.path, why), hint)
	}

	head, err := disk.ReadHead(w.file)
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
