package expr

import (
	"crypto/hmac"
	"crypto/md5"  // #nosec G501 -- other systems ask for it
	"crypto/sha1" // #nosec G505 -- other systems ask for it
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"hash"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
)

var digestDefinitions = []definition{
	{"base64Decode", "text", ofEncodedText("base64", decodeBase64),
		"The decoded text; also of base64url, and without padding", `base64Decode("Y2Fmw6k=")`, `"café"`},
	{"base64Encode", "text", ofBytes(base64.StdEncoding.EncodeToString),
		"The text in base64", `base64Encode("café")`, `"Y2Fmw6k="`},
	{"hexDecode", "text", ofEncodedText("hex", hex.DecodeString),
		"The decoded text", `hexDecode("4869")`, `"Hi"`},
	{"hexEncode", "text", ofBytes(hex.EncodeToString),
		"The text in hex", `hexEncode("Hi")`, `"4869"`},
	{"hmac", "algorithm, key, text, encoding?", function{3, 4, signText},
		"The HMAC with md5, sha1, sha256 or sha512", `hmac("sha1", "key", "abc", "base64")`, `"T9CyFSdu8S8rPkyOysKBFJi2Vvw="`},
	{"md5", "text, encoding?", digestFunction(md5.New),
		"The MD5 hash", `md5("abc")`, `"900150983cd24fb0d6963f7d28e17f72"`},
	{"sha1", "text, encoding?", digestFunction(sha1.New),
		"The SHA-1 hash", `sha1("abc", "base64")`, `"qZk+NkcGgWq6PiVxeFDCbJzQ2J0="`},
	{"sha256", "text, encoding?", digestFunction(sha256.New),
		"The SHA-256 hash", `left(sha256("abc"), 16)`, `"ba7816bf8f01cfea"`},
	{"sha512", "text, encoding?", digestFunction(sha512.New),
		"The SHA-512 hash", `left(sha512("abc"), 16)`, `"ddaf35a193617aba"`},
}

var hmacAlgorithms = map[string]func() hash.Hash{"md5": md5.New, "sha1": sha1.New, "sha256": sha256.New, "sha512": sha512.New}

var (
	errAlgorithm = errors.New(`needs "md5", "sha1", "sha256" or "sha512" as its first argument`)
	errEncoding  = errors.New(`needs "hex" or "base64" as the encoding`)
)

// checkDigestNames refuses a literal algorithm or encoding that would fail for each record.
func checkDigestNames(function string, arguments []ast.Node) error {
	if function == "hmac" {
		if algorithm, ok := arguments[0].(*ast.StringNode); ok && hmacAlgorithms[algorithm.Value] == nil {
			return errAlgorithm
		}

		arguments = arguments[2:]
	} else if hmacAlgorithms[function] == nil {
		return nil
	}

	if len(arguments) > 1 {
		if encoding, ok := arguments[1].(*ast.StringNode); ok && encoding.Value != "hex" && encoding.Value != "base64" {
			return errEncoding
		}
	}

	return nil
}

// bytesArgument accepts only a text. A number has several spellings, and a hash of null would make all missing values equal.
func bytesArgument(v any) ([]byte, error) {
	text, ok := textArgument(v)
	if !ok {
		return nil, wrongArgument("a text", v)
	}

	return bytesOf(text), nil
}

func ofBytes(encode func([]byte) string) function {
	return function{1, 1, func(a []any) (any, error) {
		text, err := bytesArgument(a[0])
		if err != nil {
			return nil, err
		}

		return encode(text), nil
	}}
}

// ofEncodedText doesn't repeat the error of decode, which may quote the text.
func ofEncodedText(encoding string, decode func(string) ([]byte, error)) function {
	return function{1, 1, func(a []any) (any, error) {
		text, ok := a[0].(string)
		if !ok {
			return nil, wrongArgument("a text", a[0])
		}

		decoded, err := decode(text)
		if err != nil {
			return nil, errors.New("needs a text in " + encoding)
		}

		if !utf8.Valid(decoded) {
			return nil, errors.New("needs the " + encoding + " of a UTF-8 text, not of binary data")
		}

		return string(decoded), nil
	}}
}

func decodeBase64(text string) ([]byte, error) {
	encoding := base64.RawStdEncoding
	switch isURL, isPadded := strings.ContainsAny(text, "-_"), strings.Contains(text, "="); {
	case isURL && isPadded:
		encoding = base64.URLEncoding
	case isURL:
		encoding = base64.RawURLEncoding
	case isPadded:
		encoding = base64.StdEncoding
	}

	return encoding.DecodeString(text)
}

func digestFunction(newHash func() hash.Hash) function {
	return function{1, 2, func(a []any) (any, error) { return digestText(newHash(), a) }}
}

func signText(a []any) (any, error) {
	algorithm, _ := a[0].(string)
	newHash := hmacAlgorithms[algorithm]
	if newHash == nil {
		return nil, errAlgorithm
	}

	key, ok := a[1].(string)
	switch {
	case !ok:
		return nil, wrongArgument("a text as the key", a[1])
	case key == "":
		return nil, errors.New("needs a key that is not empty")
	case strings.HasPrefix(key, "${") && strings.HasSuffix(key, "}"):
		// Only templates resolve ${env:NAME}. Signing with that text would look like success.
		return nil, errors.New("needs the key itself, not a reference to it (write ${NAME} in the route's file, or use the step hash)")
	}

	return digestText(hmac.New(newHash, bytesOf(key)), a[2:])
}

// digestText takes a text and an optional encoding.
func digestText(digest hash.Hash, a []any) (any, error) {
	text, err := bytesArgument(a[0])
	if err != nil {
		return nil, err
	}

	digest.Write(text)
	if len(a) == 1 {
		return hex.EncodeToString(digest.Sum(nil)), nil
	}

	switch encoding, _ := a[1].(string); encoding {
	case "hex":
		return hex.EncodeToString(digest.Sum(nil)), nil
	case "base64":
		return base64.StdEncoding.EncodeToString(digest.Sum(nil)), nil
	}

	return nil, errEncoding
}
