package s3store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// S3 calls the pieces of a multipart upload parts. Here they are chunks, since a part is a whole object.
const (
	// DefaultMultipartBytes is the size above which objects are uploaded in chunks. Parts of the default size are below it.
	DefaultMultipartBytes = 100 << 20
	chunkBytes            = 16 << 20
	// MinChunkBytes and maxChunks are limits of S3.
	MinChunkBytes = 5 << 20
	maxChunks     = 10_000
	// parallelChunks is how many chunks of an object are sent at once. They are streamed from its file.
	parallelChunks = 4

	// assemblyPerChunk is how long a store may need for each chunk when it joins them. Some are silent meanwhile.
	assemblyPerChunk = time.Second
	// assemblyTimeout is added for the whole request, since S3 sends spaces for as long as it works.
	assemblyTimeout = 10 * time.Minute
)

var errNoMultipart = errors.New("multipart uploads are not possible")

// multipart is an upload that has begun.
type multipart struct {
	blob.Upload
	id        *string
	algorithm dial.Algorithm
}

// putInChunks creates an object with a multipart upload, or returns errNoMultipart.
func (s *Store) putInChunks(ctx context.Context, u blob.Upload, chunkSize int64) error {
	if u.OnlyIfAbsent {
		if err := s.checkMultipart(ctx); err != nil {
			return err
		}
	}

	chunkSize = max(chunkSize, u.Content.Size()/maxChunks+1)
	err := s.runMultipart(ctx, u, chunkSize)
	if isOvertaken(err) {
		// Another route with the same name may have taken this upload for a leftover. If this run
		// ended, the next one would do the same to that route.
		err = s.runMultipart(ctx, u, chunkSize)
	}

	return err
}

// runMultipart makes one multipart upload, and aborts it if it fails.
func (s *Store) runMultipart(ctx context.Context, u blob.Upload, chunkSize int64) error {
	algorithm := s.client.Algorithm()
	in := &api.CreateMultipartUploadInput{Bucket: &s.client.Bucket, Key: &u.Key, Metadata: u.Metadata}
	if algorithm == dial.CRC32 {
		in.ChecksumAlgorithm = types.ChecksumAlgorithmCrc32
	}

	created, err := s.client.API.CreateMultipartUpload(ctx, in, checkGate(u))
	if err != nil {
		return markRefusal(err)
	}

	if aws.ToString(created.UploadId) == "" {
		return fmt.Errorf("%w: the store returns no upload id", errNoMultipart)
	}

	begun := multipart{u, created.UploadId, algorithm}
	chunks, err := s.sendChunks(ctx, begun, chunkSize)
	if err == nil {
		err = s.completeUpload(ctx, begun, chunks)
	}

	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), blob.CleanupTimeout)
		defer cancel()
		_ = s.abortUpload(ctx, u.Key, created.UploadId) // the next run tries again, and warns
	}

	return markRefusal(err)
}

func markRefusal(err error) error {
	if dial.IsRefusal(err) {
		return fmt.Errorf("%w: %w", errNoMultipart, err)
	}

	return err
}

func (s *Store) sendChunks(ctx context.Context, u multipart, chunkSize int64) ([]types.CompletedPart, error) {
	size := u.Content.Size()
	chunks := make([]types.CompletedPart, (size+chunkSize-1)/chunkSize)
	group, ctx := panics.WithContext(ctx)
	group.SetLimit(parallelChunks)
	for i := range chunks {
		group.Go(func() (err error) {
			offset := int64(i) * chunkSize
			content := io.NewSectionReader(u.Content, offset, min(chunkSize, size-offset))
			chunks[i], err = s.sendChunk(ctx, u, int32(i+1), content) // #nosec G115 -- at most maxChunks
			return err
		})
	}

	return chunks, group.Wait()
}

func (s *Store) sendChunk(ctx context.Context, u multipart, number int32, content *io.SectionReader) (types.CompletedPart, error) {
	if err := ctx.Err(); err != nil {
		return types.CompletedPart{}, err
	}

	sum, err := u.algorithm.Sum(io.NewSectionReader(content, 0, content.Size()))
	if err != nil {
		return types.CompletedPart{}, err
	}

	out, err := s.client.API.UploadPart(ctx, &api.UploadPartInput{
		Bucket: &s.client.Bucket, Key: &u.Key, UploadId: u.id, PartNumber: &number,
		Body: content, ChecksumCRC32: sum.CRC32, ContentMD5: sum.MD5,
	}, checkGate(u.Upload))
	if err != nil {
		return types.CompletedPart{}, err
	}

	return types.CompletedPart{PartNumber: &number, ETag: out.ETag, ChecksumCRC32: sum.CRC32}, nil
}

// completeUpload makes the object visible. This request has the condition.
func (s *Store) completeUpload(ctx context.Context, u multipart, chunks []types.CompletedPart) error {
	assembly := time.Duration(len(chunks)) * assemblyPerChunk
	ctx, cancel := context.WithTimeout(ctx, assemblyTimeout+assembly)
	defer cancel()

	out, err := s.client.API.CompleteMultipartUpload(ctx, &api.CompleteMultipartUploadInput{
		Bucket: &s.client.Bucket, Key: &u.Key, UploadId: u.id, IfNoneMatch: condition(u.Upload),
		MultipartUpload: &types.CompletedMultipartUpload{Parts: chunks},
	}, checkGate(u.Upload), s.client.AllowWork(assembly))
	if err != nil {
		return s.explainFailure(ctx, u.Upload, err)
	}

	// S3 sends status 200 before it begins. Other stores report success for a repeated request while the first
	// one still runs. An output without conditions may lack the permission to look.
	if etag := aws.ToString(out.ETag); u.OnlyIfAbsent || etag == "" {
		return s.confirm(ctx, u.Upload, etag)
	}

	return nil
}

func (s *Store) abortUpload(ctx context.Context, key string, id *string) error {
	_, err := s.client.API.AbortMultipartUpload(ctx, &api.AbortMultipartUploadInput{Bucket: &s.client.Bucket, Key: &key, UploadId: id})
	if dial.Code(err) == "NoSuchUpload" {
		return nil
	}

	return err
}

// AbortUploads implements blob.Aborter. No listing of objects shows unfinished uploads, but they cost money.
func (s *Store) AbortUploads(ctx context.Context, key string, size int64, gate func() error) error {
	if size <= MinChunkBytes {
		return nil
	}

	if err := gate(); err != nil {
		return err
	}

	// Smaller objects rarely need a multipart upload, so their routes may lack the permissions.
	if err := s.abortAll(ctx, key); size > s.MultipartBytes {
		return err
	}

	return nil
}

func (s *Store) abortAll(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()

	listed, err := s.client.API.ListMultipartUploads(ctx, &api.ListMultipartUploadsInput{Bucket: &s.client.Bucket, Prefix: &key})
	if err != nil {
		return err
	}

	for _, unfinished := range listed.Uploads {
		if aws.ToString(unfinished.Key) == key {
			err = errors.Join(err, s.abortUpload(ctx, key, unfinished.UploadId))
		}
	}

	return err
}

// checkMultipart remembers what probeMultipart has found, since each probe may leave objects that can't be
// deleted. A denial is not remembered: the operator may grant the permission.
func (s *Store) checkMultipart(ctx context.Context) error {
	if verdict := s.multipartVerdict.Load(); verdict != nil {
		return *verdict
	}

	err := s.probeMultipart(ctx)
	if err == nil || errors.Is(err, errNoMultipart) && dial.Status(err) != http.StatusForbidden {
		s.multipartVerdict.Store(&err)
	}

	return err
}

// probeMultipart returns errNoMultipart unless the store checks the condition of a multipart upload. A store
// may honor that of a PUT and still ignore this one. An old owner could then replace a part.
func (s *Store) probeMultipart(ctx context.Context) error {
	taken, free := blob.ProbeKey(s.folder), blob.ProbeKey(s.folder)
	defer blob.RemoveProbes(ctx, s, taken, free)

	const old, content = "old", "multipart"
	if err := s.putWhole(ctx, blob.Upload{Key: taken, Content: blob.Bytes([]byte(old))}); err != nil {
		return err
	}

	for key, want := range map[string]string{taken: old, free: content} {
		err := s.runMultipart(ctx, blob.Upload{Key: key, Content: blob.Bytes([]byte(content)), OnlyIfAbsent: true}, MinChunkBytes)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}

		stored, err := blob.ReadAll(ctx, s, key, MinChunkBytes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		if string(stored) != want {
			return fmt.Errorf("%w: the store doesn't honor If-None-Match when it completes one", errNoMultipart)
		}
	}

	return nil
}
