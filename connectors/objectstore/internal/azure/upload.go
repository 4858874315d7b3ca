package azure

import (
	"context"
	"crypto/md5" // #nosec G501 -- Content-MD5 is part of the protocol
	"encoding/base64"
	"io"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	azblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/google/uuid"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// parallelBlocks is how many blocks of a blob are sent at once. They are streamed from its file.
const parallelBlocks = 4

func (s *store) Put(ctx context.Context, u blob.Upload) error { return rest.Put(ctx, s, u) }

func (s *store) Probe(ctx context.Context) error { return rest.Probe(ctx, s, s.at.Folder()) }

func (s *store) Delete(ctx context.Context, key string) error {
	_, err := call(ctx, func() (azblob.DeleteResponse, error) { return s.container.NewBlobClient(key).Delete(ctx, nil) })
	return err
}

func (s *store) PutWhole(ctx context.Context, u blob.Upload) error {
	sum, err := checksum(u.Content)
	if err != nil {
		return err
	}

	options := &blockblob.UploadOptions{Metadata: encodeMetadata(u.Metadata), AccessConditions: condition(u), TransactionalValidation: sum}
	out, err := call(ctx, func() (blockblob.UploadResponse, error) {
		return s.container.NewBlockBlobClient(u.Key).Upload(ctx, newBody(u.Content), options)
	})
	if err == nil && out.ETag == nil {
		return rest.ErrForeignAnswer
	}

	return err
}

// PutChunks stages blocks and commits their list. All writers of a name share its staged blocks, so the ids
// are random: with plain numbers, a former owner could replace a block just before the commit. The store
// discards unused blocks at a commit, or after a week.
func (s *store) PutChunks(ctx context.Context, u blob.Upload, chunkSize int64) error {
	target, size := s.container.NewBlockBlobClient(u.Key), u.Content.Size()
	chunkSize = max(chunkSize, size/blockblob.MaxBlocks+1)

	var ids []string
	group, staging := panics.WithContext(ctx)
	group.SetLimit(parallelBlocks)
	for offset := int64(0); offset < size; offset += chunkSize {
		id := base64.StdEncoding.EncodeToString([]byte(uuid.NewString())) // all ids of a blob must have one length
		ids = append(ids, id)
		group.Go(func() error {
			return stageBlock(staging, target, id, io.NewSectionReader(u.Content, offset, min(chunkSize, size-offset)))
		})
	}

	if err := group.Wait(); err != nil {
		return err
	}

	options := &blockblob.CommitBlockListOptions{Metadata: encodeMetadata(u.Metadata), AccessConditions: condition(u)}
	out, err := call(ctx, func() (blockblob.CommitBlockListResponse, error) { return target.CommitBlockList(ctx, ids, options) })
	if err == nil && out.ETag == nil {
		return rest.ErrForeignAnswer
	}

	return err
}

func stageBlock(ctx context.Context, target *blockblob.Client, id string, content *io.SectionReader) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	sum, err := checksum(content)
	if err != nil {
		return err
	}

	_, err = call(ctx, func() (blockblob.StageBlockResponse, error) {
		return target.StageBlock(ctx, id, newBody(content), &blockblob.StageBlockOptions{TransactionalValidation: sum})
	})
	return err
}

func newBody(content *io.SectionReader) io.ReadSeekCloser {
	return streaming.NopCloser(io.NewSectionReader(content, 0, content.Size()))
}

func checksum(content *io.SectionReader) (azblob.TransferValidationTypeMD5, error) {
	sum := md5.New() // #nosec G401 -- Content-MD5 is part of the protocol
	_, err := io.Copy(sum, newBody(content))
	return sum.Sum(nil), err
}

func condition(u blob.Upload) *azblob.AccessConditions {
	if !u.OnlyIfAbsent {
		return nil
	}

	return &azblob.AccessConditions{ModifiedAccessConditions: &azblob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)}}
}

// encodeMetadata replaces hyphens, since Azure takes only names that are identifiers in C#.
func encodeMetadata(metadata map[string]string) map[string]*string {
	encoded := make(map[string]*string, len(metadata))
	for name, value := range metadata {
		encoded[strings.ReplaceAll(name, "-", "_")] = &value
	}

	return encoded
}

func decodeMetadata(encoded map[string]*string) map[string]string {
	metadata := make(map[string]string, len(encoded))
	for name, value := range encoded {
		metadata[strings.ReplaceAll(strings.ToLower(name), "_", "-")] = valueOf(value)
	}

	return metadata
}
