package parts

import "github.com/mqbridge/mqb/internal/codec"

// Codec is how a part is compressed: "none", "gzip", "zstd" or "lz4".
type Codec = codec.Codec
