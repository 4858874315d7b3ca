package gcs

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

// statusIncomplete answers all chunks of a resumable upload but the last.
const statusIncomplete = http.StatusPermanentRedirect

func (s *store) Put(ctx context.Context, u blob.Upload) error { return rest.Put(ctx, s, u) }

func (s *store) Probe(ctx context.Context) error { return rest.Probe(ctx, s, s.at.Folder()) }

func (s *store) Delete(ctx context.Context, key string) error {
	return s.pacer.change(ctx, key, func() error {
		_, err := s.call(ctx, request{method: http.MethodDelete, path: s.objectPath(key)}, nil)
		return err
	})
}

// newUpload returns the first request of an upload. Its body describes the object, with a checksum that the
// store verifies before the object appears.
func (s *store) newUpload(u blob.Upload, uploadType string) (request, error) {
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	if _, err := io.Copy(sum, io.NewSectionReader(u.Content, 0, u.Content.Size())); err != nil {
		return request{}, err
	}

	description, err := json.Marshal(resource{Name: u.Key, Metadata: u.Metadata, CRC32C: base64.StdEncoding.EncodeToString(sum.Sum(nil))})
	r := request{
		method: http.MethodPost, path: "/upload" + s.objectsPath(), query: url.Values{"uploadType": {uploadType}, "name": {u.Key}},
		header: http.Header{"Content-Type": {"application/json; charset=UTF-8"}}, body: []*io.SectionReader{blob.Bytes(description)},
	}
	if u.OnlyIfAbsent {
		r.query.Set("ifGenerationMatch", "0")
	}

	return r, err
}

func (s *store) PutWhole(ctx context.Context, u blob.Upload) error {
	r, err := s.newUpload(u, "multipart")
	if err != nil {
		return err
	}

	// mime/multipart would copy the content.
	boundary := rand.Text()
	r.body = []*io.SectionReader{
		blob.Bytes([]byte("--" + boundary + "\r\nContent-Type: " + r.header.Get("Content-Type") + "\r\n\r\n")), r.body[0],
		blob.Bytes([]byte("\r\n--" + boundary + "\r\nContent-Type: application/octet-stream\r\n\r\n")), u.Content,
		blob.Bytes([]byte("\r\n--" + boundary + "--\r\n")),
	}
	r.header.Set("Content-Type", "multipart/related; boundary="+boundary)

	return s.pacer.change(ctx, u.Key, func() error {
		answer, err := s.send(ctx, r)
		if err != nil {
			return err
		}

		defer answer.Body.Close()
		return checkCreated(answer, u)
	})
}

func checkCreated(answer *http.Response, u blob.Upload) error {
	var created resource
	err := decodeAnswer(answer, &created)
	if err == nil && (created.Generation == "" || created.Size != u.Content.Size()) {
		return rest.ErrForeignAnswer
	}

	return err
}

// PutChunks makes a resumable upload. An unfinished one is invisible, and expires after a week.
func (s *store) PutChunks(ctx context.Context, u blob.Upload, chunkSize int64) error {
	return s.pacer.change(ctx, u.Key, func() error { return s.sendChunks(ctx, u, chunkSize) })
}

func (s *store) sendChunks(ctx context.Context, u blob.Upload, chunkSize int64) error {
	start, err := s.newUpload(u, "resumable")
	if err != nil {
		return err
	}

	header, err := s.call(ctx, start, nil)
	if err != nil {
		return err
	}

	// Only the query of the session is used, so that content and tokens go to no other host.
	location, err := url.Parse(header.Get("Location"))
	if err != nil || !location.Query().Has("upload_id") {
		return rest.ErrForeignAnswer
	}

	session := request{method: http.MethodPut, path: start.path, query: location.Query()}
	for offset := int64(0); offset < u.Content.Size() && err == nil; {
		offset, err = s.sendChunk(ctx, session, u, blob.Range{Offset: offset, Length: min(chunkSize, u.Content.Size()-offset)})
	}

	return err
}

// sendChunk returns how many bytes of the object the store has, since it may keep only some of a chunk.
// It ignores the bytes of a repeated request that it has already.
func (s *store) sendChunk(ctx context.Context, r request, u blob.Upload, chunk blob.Range) (int64, error) {
	end, size := chunk.Offset+chunk.Length, u.Content.Size()
	r.header = http.Header{"Content-Range": {fmt.Sprintf("bytes %d-%d/%d", chunk.Offset, end-1, size)}}
	r.body = []*io.SectionReader{io.NewSectionReader(u.Content, chunk.Offset, chunk.Length)}
	answer, err := s.send(ctx, r)
	if err != nil {
		return 0, err
	}

	defer answer.Body.Close()
	if answer.StatusCode != statusIncomplete {
		return size, checkCreated(answer, u)
	}

	last, err := strconv.ParseInt(strings.TrimPrefix(answer.Header.Get("Range"), "bytes=0-"), 10, 64)
	if err != nil || last < chunk.Offset || last >= min(end, size-1) {
		return 0, fmt.Errorf("the upload doesn't advance after byte %d", chunk.Offset)
	}

	return last + 1, nil
}
