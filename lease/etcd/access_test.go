package etcd

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestURL(t *testing.T) {
	o, err := ParseURL("etcd://u%40x:p%2Fw@h1:2379,[::1]:2380,h3:2379/prod/mqb/?tls=true")
	if err != nil {
		t.Fatal(err)
	}

	if got := strings.Join(o.Endpoints, " "); got != "h1:2379 [::1]:2380 h3:2379" {
		t.Errorf("endpoints %s", got)
	}

	if o.Username != "u@x" || o.Password != "p/w" || o.Namespace != "/prod/mqb" || o.TLS == nil {
		t.Errorf("user %q, namespace %q, TLS %v", o.Username, o.Namespace, o.TLS != nil)
	}

	if o, err = ParseURL("etcd://h:1"); err != nil || o.TLS != nil || o.Namespace != "" || o.Username != "" {
		t.Errorf("%v, %v", o, err)
	}
}

func TestURLsThatCannotWork(t *testing.T) {
	for in, want := range map[string]string{
		"http://h:2379":                            "must begin with etcd://",
		"etcd://":                                  "not host:port",
		"etcd://h":                                 "not host:port",
		"etcd://h:2379,":                           "not host:port",
		"etcd://:2379":                             "not host:port",
		"etcd://h:0":                               "not host:port",
		"etcd://h:99999":                           "not host:port",
		"etcd://u@h:2379":                          "a user needs a password",
		"etcd://:secret@h:2379":                    "a user needs a password",
		"etcd://u:secret%zz@h:2379":                "escap",
		"etcd://u:secret@h:2379/%zz":               "escap",
		"etcd://u:sec ret@h:2379":                  "userinfo",
		"etcd://u:secret@h:2379#x":                 "fragment",
		"etcd://u:secret@h:2379?caa=x":             `unknown parameter "caa"`,
		"etcd://u:secret@h:2379?ca=":               "exactly one value",
		"etcd://u:secret@h:2379?ca=a&ca=b":         "exactly one value",
		"etcd://u:secret@h:2379?tls=maybe":         "neither true nor false",
		"etcd://u:secret@h:2379?tls=false&ca=x":    "contradicts",
		"etcd://u:secret@h:2379?cert=c.pem":        "go together",
		"etcd://u:secret@h:2379?ca=/does/not/live": "no such file",
	} {
		_, err := ParseURL(in)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q in it", in, err, want)
		} else if strings.Contains(err.Error(), "sec") {
			t.Errorf("%s: the error shows the password: %v", in, err)
		}
	}
}

func TestPasswordsAreNotShown(t *testing.T) {
	o, err := ParseURL("etcd://user:secret@h:2379/ns")
	if err != nil {
		t.Fatal(err)
	}

	var log strings.Builder
	slog.New(slog.NewTextHandler(&log, nil)).Info("x", "etcd", o)
	for _, s := range []string{fmt.Sprint(o), fmt.Sprintf("%+v %#v %v", o, o, &o), log.String()} {
		if strings.Contains(s, "secret") || !strings.Contains(s, "etcd://user:***@h:2379/ns") {
			t.Error(s)
		}
	}
}
