package azure

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	azblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

func (s *store) List(ctx context.Context, query blob.Query) (blob.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()

	list := s.listDeep
	if query.Shallow {
		list = s.listShallow
	}

	page, err := call(ctx, func() (blob.Page, error) { return list(ctx, query) })
	if query.Token != "" && page.Next == query.Token {
		return blob.Page{}, rest.ErrForeignAnswer
	}

	return page, err
}

func (s *store) listDeep(ctx context.Context, query blob.Query) (blob.Page, error) {
	options := &container.ListBlobsFlatOptions{Prefix: optional(query.Prefix), Marker: optional(query.Token), MaxResults: &query.Limit}
	out, err := s.container.NewListBlobsFlatPager(options).NextPage(ctx)
	if err != nil || out.Segment == nil {
		return blob.Page{}, cmp.Or(err, rest.ErrForeignAnswer)
	}

	return newPage(out.Segment.BlobItems, out.NextMarker, out.Date), nil
}

func (s *store) listShallow(ctx context.Context, query blob.Query) (blob.Page, error) {
	options := &container.ListBlobsHierarchyOptions{Prefix: optional(query.Prefix), Marker: optional(query.Token), MaxResults: &query.Limit}
	out, err := s.container.NewListBlobsHierarchyPager("/", options).NextPage(ctx)
	if err != nil || out.Segment == nil {
		return blob.Page{}, cmp.Or(err, rest.ErrForeignAnswer)
	}

	page := newPage(out.Segment.BlobItems, out.NextMarker, out.Date)
	for _, folder := range out.Segment.BlobPrefixes {
		page.Folders = append(page.Folders, valueOf(folder.Name))
	}

	return page, nil
}

func newPage(items []*container.BlobItem, next *string, now *time.Time) blob.Page {
	page := blob.Page{Next: valueOf(next), Now: cmp.Or(valueOf(now), time.Now())}
	for _, item := range items {
		// Only a hierarchical namespace has resource types. It lists its folders as blobs, and has another order.
		properties := valueOf(item.Properties)
		if kind := valueOf(properties.ResourceType); kind != "directory" {
			page.Objects = append(page.Objects, blob.Object{
				Key: valueOf(item.Name), ETag: unquote(properties.ETag), Size: valueOf(properties.ContentLength),
				Modified: max(valueOf(properties.LastModified).Unix(), 1), SlashFirst: kind != "",
			})
		}
	}

	return page
}

func (s *store) Stat(ctx context.Context, key string) (blob.Attributes, error) {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()

	out, err := call(ctx, func() (azblob.GetPropertiesResponse, error) {
		return s.container.NewBlobClient(key).GetProperties(ctx, nil)
	})
	if rest.AnswerOf(err).Status == http.StatusNotFound {
		err = fs.ErrNotExist
	}

	if err != nil || out.BlobType == nil {
		return blob.Attributes{}, cmp.Or(err, rest.ErrForeignAnswer)
	}

	return blob.Attributes{Size: valueOf(out.ContentLength), ETag: unquote(out.ETag), Metadata: decodeMetadata(out.Metadata)}, nil
}

func (s *store) Get(ctx context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error) {
	options := &azblob.DownloadStreamOptions{Range: azblob.HTTPRange{Offset: span.Offset, Count: span.Length}}
	if o.ETag != "" {
		options.AccessConditions = &azblob.AccessConditions{ModifiedAccessConditions: &azblob.ModifiedAccessConditions{IfMatch: new(azcore.ETag(strconv.Quote(o.ETag)))}}
	}

	out, err := call(ctx, func() (azblob.DownloadStreamResponse, error) {
		return s.container.NewBlobClient(o.Key).DownloadStream(ctx, options)
	})
	if err != nil {
		return nil, rest.DownloadError(err)
	}

	return rest.CheckDownload(out.Body, o.ETag, unquote(out.ETag), span.IsAnsweredBy(valueOf(out.ContentRange)))
}

// unquote is needed because headers have quotes around an ETag, and listings don't.
func unquote(etag *azcore.ETag) string { return strings.Trim(string(valueOf(etag)), "\"") }

// optional omits an empty value from a request.
func optional(value string) *string {
	if value == "" {
		return nil
	}

	return &value
}
