package awsclient_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/internal/security/access"
)

func TestTheIdentityOfANodeIsOnlyForAWS(t *testing.T) {
	t.Parallel()
	rules, err := access.New(access.Options{})
	if err != nil {
		t.Fatal(err)
	}

	for settings, isDenied := range map[awsclient.Settings]bool{
		{Region: "us-east-1"}:                           false,
		{Region: "other.us-east-1.elb"}:                 true,
		{Endpoint: "http://h"}:                          true,
		{Endpoint: "http://h", KeyID: "k", Secret: "s"}: false,
	} {
		if _, _, err := settings.Load(t.Context(), rules); access.IsDenied(err) != isDenied {
			t.Errorf("%+v: %v", settings, err)
		}
	}
}
