package systems

import "testing"

func TestTheDefaultNameIsThatOfTheDatabase(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"postgres://h/shop": "shop", "postgres://u:p%2F@h:1/My-Shop?sslcert=/a/b@c": "my_shop", "mysql://u@h/a%20b": "a_b",
		"postgres://u@h": "default", "postgres://h": "default", "postgres:///shop?host=/run": "shop", "mongodb://a:1,b:2/shop": "shop",
	} {
		if got := defaultName(url); got != want {
			t.Errorf("%s has the name %q, want %q", url, got, want)
		}
	}
}
