package parts

import (
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
)

// Codec is how a part is compressed: "none", "gzip", "zstd" or "lz4".
type Codec = compress.Codec

// Keys encrypt and decrypt parts. The method Keys of a file.EncryptionConfig returns them.
type Keys = crypt.Keys

// Layout is how an encrypted part is stored.
type Layout = crypt.Layout

// The layouts of the outputs file and object_store.
const (
	LayoutFile   = crypt.File
	LayoutObject = crypt.Object
)
