//go:build servers

package objectstore

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

func TestAnUnreadableSubfolderFailsTheListing(t *testing.T) {
	t.Parallel()
	p := folderStore.newPrefix(t)
	p.write("locked/a", "row")
	t.Cleanup(func() { _ = os.Chmod(p.path+"/locked", 0o700) })

	// This thread gives up the rights of root, and ends with the test.
	runtime.LockOSThread()
	header, rights := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	check(t, unix.Capset(&header, &rights[0]))

	for _, mode := range []fs.FileMode{0, 0o400} {
		check(t, os.Chmod(p.path+"/locked", mode))
		if page, err := p.listPage(t.Context(), p.prefix, "", blob.PageSize); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("mode %o: %+v, %v", mode, page, err)
		}
	}
}
