package cli

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/route"
)

// maxFileBytes is one byte more than the longest valid file.
const maxFileBytes = route.MaxFileBytes + 1

// ReadFile reads a configuration; "-" is standard input.
func (c *App) ReadFile(path string) (name string, text []byte, err error) {
	r := c.In
	name = "stdin"
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", nil, &api.Error{Message: err.Error(), Code: api.CodeUsage, Hint: "check the path; - reads standard input"}
		}
		defer f.Close()
		r, name = f, filepath.Base(path)
	}

	text, err = io.ReadAll(io.LimitReader(r, maxFileBytes))
	if err != nil {
		return "", nil, &api.Error{Message: err.Error(), Code: api.CodeUsage}
	}

	return name, text, nil
}

// Confirm asks on standard error, so that scripts can parse standard output.
func (c *App) Confirm(question string) bool {
	fmt.Fprintf(c.Err, "%s [y/N] ", SafeText(question))
	line, _ := bufio.NewReader(io.LimitReader(c.In, 100)).ReadString('\n')
	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes"
}

// NotConfirmed is the error of a command whose user has said no.
func NotConfirmed() error {
	return &api.Error{Message: "not confirmed: nothing was changed", Code: api.CodeRefused, Hint: "answer yes, or use --yes"}
}
