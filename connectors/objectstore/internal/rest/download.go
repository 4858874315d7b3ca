package rest

import (
	"io"
	"net/http"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

// DownloadError returns blob.ErrChanged if a download has failed because the listed version is gone.
func DownloadError(err error) error {
	switch AnswerOf(err).Status {
	case http.StatusNotFound, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable:
		return blob.ErrChanged
	}

	return err
}

// CheckDownload returns body if it has the wanted version and range, and closes it otherwise. Emulators and
// caches ignore conditions. If wanted is empty, any version will do.
func CheckDownload(body io.ReadCloser, wanted, version string, hasRange bool) (_ io.ReadCloser, err error) {
	switch {
	case version == "":
		err = ErrForeignAnswer
	case wanted != "" && version != wanted:
		err = blob.ErrChanged
	case !hasRange:
		err = blob.ErrNoRanges
	default:
		return body, nil
	}

	_ = body.Close()
	return nil, err
}
