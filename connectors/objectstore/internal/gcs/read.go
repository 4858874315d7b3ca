package gcs

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

// resource describes an object in the JSON API.
type resource struct {
	Name       string            `json:"name"`
	Size       int64             `json:"size,string,omitempty"`
	Generation string            `json:"generation,omitempty"`
	Created    time.Time         `json:"timeCreated,omitzero"`
	CRC32C     string            `json:"crc32c,omitempty"`
	MD5        string            `json:"md5Hash,omitempty"`
	Metadata   map[string]string `json:"metadata,omitempty"`
}

// toObject uses neither etag nor updated. They also change with metadata or the storage class, and an input
// would then read the object again. Composed objects have no MD5.
func (r *resource) toObject() blob.Object {
	return blob.Object{Key: r.Name, ETag: cmp.Or(r.MD5, r.Generation), Generation: r.Generation, Size: r.Size, Modified: max(r.Created.Unix(), 1)}
}

func (s *store) List(ctx context.Context, query blob.Query) (blob.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()

	values := url.Values{
		"prefix": {query.Prefix}, "maxResults": {strconv.Itoa(int(query.Limit))}, "prettyPrint": {"false"},
		"fields": {"kind,nextPageToken,prefixes,items(name,size,generation,timeCreated,md5Hash)"},
	}
	if query.Shallow {
		values.Set("delimiter", "/")
	}

	if query.Token != "" {
		values.Set("pageToken", query.Token)
	}

	var listing struct {
		Kind, NextPageToken string
		Prefixes            []string
		Items               []resource
	}
	header, err := s.call(ctx, request{method: http.MethodGet, path: s.objectsPath(), query: values}, &listing)
	if err != nil {
		return blob.Page{}, err
	}

	if listing.Kind != "storage#objects" || query.Token != "" && listing.NextPageToken == query.Token {
		return blob.Page{}, rest.ErrForeignAnswer
	}

	page := blob.Page{Folders: listing.Prefixes, Next: listing.NextPageToken, Now: rest.ServerTime(header)}
	for _, item := range listing.Items {
		page.Objects = append(page.Objects, item.toObject())
	}

	return page, nil
}

func (s *store) Stat(ctx context.Context, key string) (blob.Attributes, error) {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()

	var found resource
	_, err := s.call(ctx, request{method: http.MethodGet, path: s.objectPath(key)}, &found)
	switch {
	case rest.AnswerOf(err).Status == http.StatusNotFound:
		err = fs.ErrNotExist
	case err == nil && found.Generation == "":
		err = rest.ErrForeignAnswer
	}

	return blob.Attributes{Size: found.Size, ETag: found.toObject().ETag, Metadata: found.Metadata}, err
}

func (s *store) Get(ctx context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error) {
	// Without this header, the store unpacks an object with Content-Encoding: gzip, and ignores the range.
	r := request{method: http.MethodGet, path: s.objectPath(o.Key), query: url.Values{"alt": {"media"}}, header: http.Header{"Accept-Encoding": {"gzip"}}}
	if o.IsListed() {
		r.query.Set("ifGenerationMatch", o.Generation)
	}

	if wanted := span.Header(); wanted != "" {
		r.header.Set("Range", wanted)
	}

	answer, err := s.send(ctx, r)
	if err != nil {
		return nil, rest.DownloadError(err)
	}

	return rest.CheckDownload(answer.Body, o.Generation, answer.Header.Get("X-Goog-Generation"), span.IsAnsweredBy(answer.Header.Get("Content-Range")))
}
