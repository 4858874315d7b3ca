package console

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"sync"
)

//go:embed assets
var assetFiles embed.FS

// assetVersion is part of each asset's address, so that browsers may keep them until an upgrade.
var assetVersion = sync.OnceValue(func() string {
	digest := sha256.New()
	paths, _ := fs.Glob(assetFiles, "assets/*")
	for _, path := range paths {
		content, _ := assetFiles.ReadFile(path)
		digest.Write(content)
	}

	return fmt.Sprintf("%x", digest.Sum(nil)[:6])
})

func assetURL(name string) string { return "/assets/" + name + "?v=" + assetVersion() }

func serveAsset(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Get("v") == assetVersion() {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}

	http.ServeFileFS(w, r, assetFiles, "assets/"+r.PathValue("name")) // #nosec G703 -- the files are embedded, and all are public
}
