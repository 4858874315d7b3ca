//go:build !linux && !darwin

package doctor

func diskSpace(string) (free, total uint64) { return 0, 0 }
