package listen

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
)

// Authorize checks the user and the password of a request, in constant time. If they are wrong, it
// rejects the request and returns false. An empty basicAuth accepts everybody.
func Authorize(w http.ResponseWriter, r *http.Request, basicAuth []string) bool {
	if len(basicAuth) != 2 {
		return true
	}

	user, password, ok := r.BasicAuth()
	got, expected := sha256.Sum256([]byte(user+"\x00"+password)), sha256.Sum256([]byte(basicAuth[0]+"\x00"+basicAuth[1]))
	if ok && subtle.ConstantTimeCompare(got[:], expected[:]) == 1 {
		return true
	}

	w.Header().Set("WWW-Authenticate", `Basic realm="mqb"`)
	http.Error(w, "unauthorized: send the user and password of this route", http.StatusUnauthorized)
	return false
}
