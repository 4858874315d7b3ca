package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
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

	free := min(kilobytes<<10, room.Bavail*uint64(room.Bsize))

	// A container sees the memory of its host, but has a limit of its own.
	for _, path := range []string{"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"} {
		text, _ := os.ReadFile(path)
		if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
			free = min(free, limit)
		}
	}

	return free
}
