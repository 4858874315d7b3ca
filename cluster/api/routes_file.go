package api

import (
	"fmt"
	"strings"
)

// RoutesFile says what became of the --routes file of a node.
type RoutesFile struct {
	Path string `json:"path"`
	// Errors say why the file, or some of its routes, could not be applied.
	Errors []string `json:"errors,omitempty"`
	// Skipped names the routes that differ from the file on purpose, each with its reason.
	Skipped []string `json:"skipped,omitempty"`
}

const checkRoutesFile = "routes-file"

// routesFileChecks checks the file of a node, which is nil if it has none.
func routesFileChecks(node string, file *RoutesFile) (checks []Check) {
	if file == nil {
		return nil
	}

	if len(file.Errors) > 0 {
		checks = append(checks, Check{VerdictFail, checkRoutesFile, node, firstFew(file.Errors),
			"fix " + file.Path + ", or apply it with mqbctl; until then, the routes run as they were"})
	}

	if len(file.Skipped) > 0 {
		checks = append(checks, Check{VerdictWarn, checkRoutesFile, node, firstFew(file.Skipped),
			"update " + file.Path + "; if the file is right, apply it with mqbctl"})
	}

	if checks == nil {
		return []Check{{VerdictOK, checkRoutesFile, node, file.Path + " is applied", ""}}
	}

	return checks
}

func firstFew(problems []string) string {
	if more := len(problems) - problemsPerRoute; more > 0 {
		return fmt.Sprintf("%s; and %d more", strings.Join(problems[:problemsPerRoute], "; "), more)
	}

	return strings.Join(problems, "; ")
}
