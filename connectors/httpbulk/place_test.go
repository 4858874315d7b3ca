package httpbulk

import "testing"

func TestTheNameOfAPageHasNoSecretOfItsLink(t *testing.T) {
	for cursor, want := range map[string]string{
		`"{url}/o?appid=S3CR3T&p=2"`:             "the page with p=2",
		`"/o?code=123456789012\u0026offset=200"`: "the page with offset=200",
		`"key=k3y&page=2"`:                       "the page with page=2",
		`"https://u:pw@api/o/S3CR3T?after=abc"`:  "a later page",
	} {
		if got := namePage(cursor); got != want {
			t.Errorf("%s is named %q, want %q", cursor, got, want)
		}
	}
}
