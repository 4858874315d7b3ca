package expr

import (
	"strings"
	"testing"
)

func TestOnlyTheKeysOfHMACAreHidden(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`hmac("sha256", "s3cret", id, "hex") == "a"`:         `hmac("sha256", "***", id, "hex") == "a"`,
		`a == "\" or hmac ('md5', 's3,"c)', "b")`:            `a == "\" or hmac ('md5', '***', "b")`,
		`hmac("md5", join(["s3", "cret"], x), "b")`:          `hmac("md5", join(["***", "***"], x), "b")`,
		`hmac("md5", "s3", hmac("md5", "cret", id))`:         `hmac("md5", "***", hmac("md5", "***", id))`,
		`k = "s3cret"; b = "c"; hmac("md5", k, b)`:           `k = "***"; b = "c"; hmac("md5", k, b)`,
		`hmac("s3cret", "md5", id)`:                          `hmac("***", "md5", id)`,
		`hmac("md5", "s3cret`:                                `hmac("md5", "***`,
		"`v1=${hmac('md5', 's3cret', id)}`":                  "`v1=${hmac('md5', '***', id)}`",
		`hmac == "a" and token == "b" and my_hmac("c", "d")`: `hmac == "a" and token == "b" and my_hmac("c", "d")`,
	} {
		if got := HideKeys(text); got != want {
			t.Errorf("%s: got %s", text, got)
		}
	}
}

func TestErrorsDoNotShowTheKeyOfHMAC(t *testing.T) {
	t.Parallel()
	for _, expression := range []string{
		`hmac("sha256", "s3cret", missing)`,
		`hmac("sha256", "s3cret", text) * 2`,
		`hmac("sha256", hexDecode("s3cret"), text)`,
	} {
		if _, err := evaluateText(t, expression, `{"text": "a"}`); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v", expression, err)
		}
	}

	if _, err := CompileFilter(`hmac("sha256" "s3cret", text)`); err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("got %v", err)
	}
}

func FuzzHideKeys(f *testing.F) {
	f.Add(`k = "a"; hmac("md5", k + 'b', [c])`)
	f.Fuzz(func(t *testing.T, text string) {
		if got := HideKeys(text); !strings.Contains(text, "hmac") && got != text {
			t.Errorf("%q became %q", text, got)
		}
	})
}
