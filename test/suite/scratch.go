package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

const (
	// scratchVariable tells the harness where to keep the data of servers, and the programs that it builds.
	scratchVariable = "MQB_TEST_SCRATCH"
	memoryDir       = "/dev/shm"
	// neededMemory is for the data and the processes of all servers that run at once.
	neededMemory = 16 << 30
)

// offerScratch gives the tests a directory for this run, in memory if there is room.
// Killing a server doesn't empty the disk's cache, so a disk would only make the tests slower.
func offerScratch() (dir string, err error) {
	parent := "/tmp"
	if freeMemory() >= neededMemory {
		parent = memoryDir
	}

	if dir, err = os.MkdirTemp(parent, "mqb-"); err != nil {
		return "", err
	}

	// Some servers run as other users.
	return dir, errors.Join(os.Chmod(dir, 0o755), os.Setenv(scratchVariable, dir))
}

// freeMemory returns how many bytes memoryDir can take, or 0 if the system doesn't say.
func freeMemory() uint64 {
	var room syscall.Statfs_t
	if syscall.Statfs(memoryDir, &room) != nil {
		return 0
	}

	var kilobytes uint64
	text, _ := os.ReadFile("/proc/meminfo")
	_, available, _ := strings.Cut(string(text), "MemAvailable:")
	_, _ = fmt.Sscan(available, &kilobytes)

	return min(kilobytes<<10, room.Bavail*uint64(room.Bsize))
}
