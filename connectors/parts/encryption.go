package parts

import (
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/security/crypt"
)

// hideDigest returns the digest of a part as the checkpoint record may hold it. The result for a
// promised part can be compared with the promise, even if the key has changed since.
func (w *inventory) hideDigest(salt, name, digest string) string {
	promised := ""
	for _, in := range w.claim.Record.Intents {
		if in.Name == name {
			promised = in.Digest
		}
	}

	hidden, ok := w.options.Keys.HideDigest(salt, digest, promised)
	if !ok && w.claim.Log != nil {
		w.claim.Log.Warn("a part was promised under a key that is gone: only the number of its records is compared with the promise", "part", name)
	}

	return hidden
}

// checkEncryption refuses to give a promised name to content that the name doesn't describe.
func (w *inventory) checkEncryption(name string) error {
	wasEncrypted := strings.HasSuffix(name, crypt.Extension)
	if wasEncrypted == (w.options.Keys != nil) {
		return nil
	}

	how := "without"
	if wasEncrypted {
		how = "with"
	}

	return connectors.Permanent(fmt.Errorf("%s: route %s: part %s was promised %s encryption", w.options.Sink, w.claim.Route, name, how),
		"run the route "+how+" encryption until that part is written")
}
