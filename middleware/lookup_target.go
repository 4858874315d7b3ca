package middleware

import (
	"strings"

	"github.com/mqbridge/mqb/internal/text/urltemplate"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// The metadata that chooses the path and the query of an HTTP request.
const (
	metaPath  = "http_path"
	metaQuery = "http_query"
)

// lookupTarget has the templates for metaPath and metaQuery, whose values are escaped.
type lookupTarget struct{ path, query *urltemplate.Template }

// compileLookupTarget compiles the metadata of a lookup. A "?" in the text of the path begins the query.
func compileLookupTarget(metadata map[string]string) (t lookupTarget, err error) {
	path, query := urltemplate.Cut(metadata[metaPath], "?")
	if t.path, err = urltemplate.CompilePath(path, route.CompileBody); err != nil {
		return t, err
	}

	isInPath := query != ""
	query = strings.Trim(strings.TrimPrefix(query, "?")+"&"+metadata[metaQuery], "&")
	if t.query, err = urltemplate.CompileQuery(query, route.CompileBody); err == nil && !isInPath {
		t.query.TrustSingle()
	}

	return t, err
}

// appendQuery leaves missing values empty, since parameters are often optional.
func (t lookupTarget) appendQuery(dst []byte, b *message.Batch, i int, options route.RenderOptions) []byte {
	dst, _ = t.query.AppendQuery(dst, b, i, options)
	return dst
}
