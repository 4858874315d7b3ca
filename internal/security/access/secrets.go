package access

import (
	"fmt"
	"os"
	"strings"
)

// CheckSecretFile reports whether ${secret:file:name} may be read. The file need not exist.
func (r *Rules) CheckSecretFile(name string) error {
	if r == nil {
		return nil
	}

	target, err := resolve(name, 0)
	if err != nil {
		return err
	}

	if !isAmong(r.secretDirs, target) {
		where := "routes may read no secrets from files on this node"
		if len(r.secretDirs) > 0 {
			where = "routes may only read secrets below " + strings.Join(r.secretDirs, ", ")
		}

		return &Denied{Reason: name + ": " + where, Hint: "move the file, or start mqbd with --secret-dir DIRECTORY"}
	}

	return r.forSecrets().CheckFile(name)
}

// forSecrets returns rules whose roots are the directories of secrets.
func (r *Rules) forSecrets() *Rules {
	if r == nil {
		return nil
	}

	reading := *r
	reading.roots = r.secretDirs
	return &reading
}

// ReadSecretFile returns the secret in a file, without the line end and the byte order mark that
// editors add.
func (r *Rules) ReadSecretFile(name string) (string, error) {
	if err := r.CheckSecretFile(name); err != nil {
		return "", err
	}

	text, err := r.forSecrets().ReadFile(name)
	if err != nil {
		return "", err
	}

	secret := strings.TrimRight(strings.TrimPrefix(string(text), "\ufeff"), "\r\n")
	switch {
	case secret == "":
		return "", fmt.Errorf("%s is empty", name)
	case strings.Contains(secret, "\x00"):
		return "", fmt.Errorf("%s is binary or UTF-16, but must be UTF-8 text", name)
	}

	return secret, nil
}

// ReadSecretVariable returns the secret in a variable of this process.
func (r *Rules) ReadSecretVariable(name string) (string, error) {
	if err := r.CheckVariable(name); err != nil {
		return "", err
	}

	secret := os.Getenv(name)
	if secret == "" {
		return "", fmt.Errorf("the variable %s is empty or not set", name)
	}

	return secret, nil
}
