//go:build !linux

package durable

import "os"

// CreateAs gives the file tmp the name final. It returns fs.ErrExist if that name exists.
func CreateAs(tmp, final string) error { return os.Link(tmp, final) }
