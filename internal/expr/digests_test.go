package expr

import (
	"strings"
	"testing"
)

func TestDigestsAndEncodingsGiveThePublishedVectors(t *testing.T) {
	t.Parallel()
	const payload = `{"jefe": "what do ya want for nothing?"}`

	for expression, want := range map[string]string{
		// RFC 1321 and FIPS 180.
		`md5("")`:               "d41d8cd98f00b204e9800998ecf8427e",
		`md5("message digest")`: "f96b697d7cb7938d525a2f31aaf161d0",
		`sha1("abc", "hex")`:    "a9993e364706816aba3e25717850c26c9cd0d89d",
		`sha256("abc")`:         "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
		`sha256("", "base64")`:  "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=",
		`sha512("abc")`:         "ddaf35a193617abacc417349ae20413112e6fa4e89a97ea20a9eeee64b55d39a2192992a274fc1a836ba3c23a3feebbd454d4423643ce80e2a9ac94fa54ca49f",
		// RFC 2202 and RFC 4231, test case 2.
		`hmac("md5", "Jefe", jefe)`:    "750c783e6ab0b503eaa86e310a5db738",
		`hmac("sha1", "Jefe", jefe)`:   "effcdf6ae5eb2fa2d27416d5f184df9c259a7c79",
		`hmac("sha256", "Jefe", jefe)`: "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
		`hmac("sha512", "Jefe", jefe)`: "164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea2505549758bf75c05a994a6d034f65f8f0e6fdcaeab1a34d4a6b4b636e070a38bce737",
		// RFC 4648.
		`join(map(["", "f", "fo", "foobar"], base64Encode(#)), " ")`:              " Zg== Zm8= Zm9vYmFy",
		`join(map(["", "Zg==", "Zg", "Zm8=", "Zm9vYmFy"], base64Decode(#)), " ")`: " f f fo foobar",
		`join(map(["Pz8/Pw==", "Pz8_Pw==", "Pz8_Pw"], base64Decode(#)), " ")`:     "???? ???? ????",
		`hexEncode("foobar")`:       "666f6f626172",
		`hexDecode("666F6F626172")`: "foobar",
	} {
		if got, err := evaluateText(t, expression, payload); err != nil || got != `"`+want+`"` {
			t.Errorf("%s: got %s, %v, want %s", expression, got, err, want)
		}
	}
}

func TestDigestsAndEncodingsRefuseWhatTheyWouldChange(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		`base64Decode("/w==")`:              "not of binary data",
		`hexDecode("c3")`:                   "not of binary data",
		`base64Decode(text)`:                "a text in base64",
		`base64Decode("Zg=")`:               "a text in base64",
		`base64Decode("Pz8/Pz8_")`:          "a text in base64",
		`hexDecode(text)`:                   "a text in hex",
		`hexDecode(12)`:                     "needs a text, not a number",
		`base64Encode([text])`:              "needs a text, not a list",
		`sha256(missing)`:                   "needs a text, not null",
		`sha256(text, text)`:                "as the encoding",
		`sha256(text, [1])`:                 "as the encoding",
		`hmac(text, "sha256", "a")`:         "as its first argument",
		`hmac("sha256", missing, "a")`:      "as the key",
		`hmac("sha256", "", "a")`:           "not empty",
		`hmac("sha256", "${env:KEY}", "a")`: "not a reference",
		`hmac("sha256", text, missing)`:     "needs a text, not null",
	} {
		got, err := evaluateText(t, expression, `{"text": "s3cret!"}`)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %s, %v, want an error with %q", expression, got, err, want)
		}
	}
}

func TestMisspelledAlgorithmOrEncodingDoesNotCompile(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		`hmac("sha-256", "s3cret", a)`:          "as its first argument",
		`hmac("s3cret", "sha256", a)`:           "as its first argument",
		`hmac("sha256", "s3cret", a, "Base64")`: "as the encoding",
		`md5(a, "base32")`:                      "as the encoding",
		`sha512(a, "")`:                         "as the encoding",
	} {
		if _, err := CompileExpression(expression); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want an error with %q", expression, err, want)
		}
	}
}

func TestFieldsMayHaveTheNamesOfDigests(t *testing.T) {
	t.Parallel()
	got, err := evaluateText(t, `[md5 == md5(hex), hmac.sha1, hexEncode(hex)]`, `{"md5": "900150983cd24fb0d6963f7d28e17f72", "hex": "abc", "hmac": {"sha1": 7}}`)
	if want := `[true,7,"616263"]`; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
