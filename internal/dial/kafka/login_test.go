package kafka

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/security/access"
)

const secret = "hunter2"

func TestLoginSettingsThatDoNotFitAreRefused(t *testing.T) {
	client := OAuth{TokenURL: "https://idp/token", ClientID: "c", ClientSecret: secret}
	for _, c := range []struct {
		config Config
		want   string
	}{
		{Config{Token: secret}, "[]"},
		{Config{OAuth: client}, "[]"},
		{Config{Mechanism: MSKIAM}, "[]"},
		{Config{Mechanism: OAuthBearer}, "exactly one"},
		{Config{Token: secret, OAuth: client}, "exactly one"},
		{Config{Token: "Bearer " + secret}, "leave out the word"},
		{Config{Token: secret, Protocol: SSL}, "does not log in"},
		{Config{Token: secret, Username: "u", Password: secret}, "need sasl.mechanism OAUTHBEARER"},
		{Config{Token: secret, Mechanism: Plain}, "need sasl.mechanism OAUTHBEARER"},
		{Config{Token: secret, Mechanism: OAuthBearer, Username: "u"}, "does not use them"},
		{Config{Token: secret, OAuth: OAuth{Scope: "s"}}, "need sasl.oauthbearer.token.endpoint.url"},
		{Config{Token: secret, OAuth: OAuth{Extensions: "auth=" + secret}}, "name=value"},
		{Config{OAuth: OAuth{TokenURL: client.TokenURL}}, "client.secret"},
		{Config{OAuth: OAuth{TokenURL: "https://c:" + secret + "@idp"}}, "no credentials"},
		{Config{OAuth: OAuth{TokenURL: "http://idp"}, TLS: tlsconfig.Config{Required: true}}, "https:// if"},
		{Config{OAuth: OAuth{TokenURL: client.TokenURL, ClientID: "c", RefreshToken: secret, Params: "audience=a"}}, "[]"},
		{Config{OAuth: OAuth{TokenURL: client.TokenURL, ClientID: "c", RefreshToken: secret, Params: secret}}, "audience=a&resource=b"},
		{Config{OAuth: OAuth{TokenURL: client.TokenURL, ClientID: "c", RefreshToken: secret, Params: "scope=" + secret}}, "a setting of its own"},
		{Config{Token: secret, OAuth: OAuth{RefreshToken: secret}}, "need sasl.oauthbearer.token.endpoint.url"},
		{Config{Mechanism: MSKIAM, Username: "u"}, "or neither"},
		{Config{Mechanism: MSKIAM, Token: secret}, "or neither"},
		{Config{Mechanism: MSKIAM, OAuth: client}, "need sasl.mechanism OAUTHBEARER"},
	} {
		got := fmt.Sprint(c.config.ValidateSecurity())
		if !strings.Contains(got, c.want) || strings.Contains(got, secret) || got == "[]" && !c.config.Encrypted() {
			t.Errorf("%+v: got %s, want %s", c.config, got, c.want)
		}
	}
}

// firstMessage returns what a client would send to a broker. It makes no connection to it.
func firstMessage(t *testing.T, config Config, address string) (string, error) {
	t.Helper()
	config = config.WithCredentialCache()
	_, text, err := config.saslMechanism().Authenticate(t.Context(), address)
	return string(text), err
}

func FuzzExtensionsAddNoFields(f *testing.F) {
	f.Add("logicalCluster=lkc-1, identityPoolId=pool-2")
	f.Add("a=b\x01auth=Bearer other")
	f.Fuzz(func(t *testing.T, text string) {
		extensions, err := parseExtensions(text)
		if err != nil {
			return
		}

		got, err := firstMessage(t, Config{Token: "t", OAuth: OAuth{Extensions: text}}, "b:1")
		if err != nil || strings.Count(got, "\x01") != 3+len(extensions) {
			t.Errorf("%q, %v", got, err)
		}
	})
}

func TestATokenFileIsReadForEachLogin(t *testing.T) {
	config := Config{OAuth: OAuth{TokenFile: filepath.Join(t.TempDir(), "token")}}.WithCredentialCache()
	for _, token := range []string{"first", "second"} {
		if err := os.WriteFile(config.OAuth.TokenFile, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		if got, err := firstMessage(t, config, "b:1"); got != "n,,\x01auth=Bearer "+token+"\x01\x01" {
			t.Errorf("%q, %v", got, err)
		}
	}

	config.Access = newRules(t, access.Options{})
	if _, err := firstMessage(t, config, "b:1"); !access.IsDenied(err) {
		t.Errorf("a file outside of the roots: %v", err)
	}
}

func newRules(t *testing.T, options access.Options) *access.Rules {
	t.Helper()
	options.FileRoots = []string{t.TempDir()}
	rules, err := access.New(options)
	if err != nil {
		t.Fatal(err)
	}

	return rules
}

func TestTokensAreSharedAndRenewedBeforeTheyExpire(t *testing.T) {
	var status, issued atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Retry-After", "7")
		w.WriteHeader(int(status.Load()))
		if status.Load() == http.StatusOK {
			fmt.Fprintf(w, `{"access_token":"t%d","expires_in":1000}`, issued.Add(1))
		} else {
			fmt.Fprintf(w, `{"error":"some_code","error_description":"about %s"}`, secret)
		}
	}))
	defer provider.Close()

	config := Config{OAuth: OAuth{TokenURL: provider.URL, ClientID: "c", ClientSecret: secret}}.WithCredentialCache()
	for _, step := range []struct {
		second int64
		status int32
		want   string
	}{
		{0, 200, "t1"},
		{700, 200, "t1"},
		{850, 200, "t2"},
		{1700, 503, "t2"},
		{1900, 503, "503 Service Unavailable: some_code, permanent false, after 7"},
		{1900, 401, "401 Unauthorized: some_code (check the options sasl.oauthbearer.*), permanent true"},
		{1900, 200, "t3"},
	} {
		status.Store(step.status)
		config.cache.tokens.Now = func() time.Time { return time.Time{}.Add(time.Duration(step.second) * time.Second) }
		got, err := firstMessage(t, config, "b:1")
		if failure, ok := errors.AsType[*LoginError](err); ok {
			got = fmt.Sprintf("%v, permanent %v, after %s", failure, failure.IsPermanent, fault.PauseOf(err))
		}

		if !strings.Contains(got, step.want) || strings.Contains(got, secret) {
			t.Errorf("%+v: got %q, %v", step, got, err)
		}
	}

	config.ForgetCredentials()
	if got, err := firstMessage(t, config, "b:1"); !strings.Contains(got, "t4") {
		t.Errorf("after a refusal: %q, %v", got, err)
	}

	config.ForgetCredentials()
	config.Access = newRules(t, access.Options{Egress: []string{"127.0.0.1:1"}})
	if _, err := firstMessage(t, config, "b:1"); !access.IsDenied(err) {
		t.Errorf("a provider that the node doesn't allow: %v", err)
	}
}

func TestARefreshTokenAndParametersReachTheProvider(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]string{"access_token": r.FormValue("audience") + r.FormValue("refresh_token"), "refresh_token": "kept"})
	}))
	defer provider.Close()

	config := Config{OAuth: OAuth{TokenURL: provider.URL, ClientID: "c", RefreshToken: "kept", Params: "audience=a%26"}}
	if got, err := firstMessage(t, config, "b:1"); !strings.Contains(got, "Bearer a&kept") {
		t.Errorf("%q, %v", got, err)
	}

	config.OAuth.RefreshToken = "replaced"
	if _, err := firstMessage(t, config, "b:1"); fault.Classify(err) != fault.ClassPermanent {
		t.Errorf("a token that rotates: %v", err)
	}
}

// setAWSIdentity gives the process dummy credentials, and no other source of them.
func setAWSIdentity(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "accessKeyId", "AWS_SECRET_ACCESS_KEY": "secretAccessKey", "AWS_SESSION_TOKEN": "sessionToken",
		"AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true", "AWS_PROFILE": "",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
}

// The example is from src/create-payload.spec.ts of kafkajs-msk-iam-authentication-mechanism.
func TestMSKLoginHasThePublishedSignature(t *testing.T) {
	setAWSIdentity(t)
	want := map[string]string{
		"version": "2020_10_22", "host": "examples.com", "user-agent": "mqb", "action": "kafka-cluster:Connect",
		"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": "accessKeyId/20210101/us-east-1/kafka-cluster/aws4_request",
		"x-amz-date": "20210101T000000Z", "x-amz-security-token": "sessionToken", "x-amz-signedheaders": "host", "x-amz-expires": "900",
		"x-amz-signature": "3515d158e62c159a3d8d4344942cff44c865cdeac6748a4b5dc42686641bb272",
	}

	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC))) // of the bubble's clock
		for _, config := range []Config{
			{Mechanism: MSKIAM},
			{Mechanism: MSKIAM, Username: "accessKeyId", Password: "secretAccessKey", Token: "sessionToken", Access: newRules(t, access.Options{})},
		} {
			text, err := firstMessage(t, config, "examples.com:9098")
			var got map[string]string
			if err := errors.Join(err, json.Unmarshal([]byte(text), &got)); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("user %q: got %v, %v", config.Username, got, err)
			}
		}
	})
}

func TestTheAWSIdentityOfANodeGoesOnlyToMSK(t *testing.T) {
	setAWSIdentity(t)
	const broker = "b-1.demo.abc123.c2.kafka.eu-west-1.amazonaws.com:9098"
	for _, c := range []struct {
		address   string
		config    Config
		isAllowed bool
	}{
		{broker, Config{}, true},
		{"boot-abc.c1.kafka-serverless.eu-west-1.amazonaws.com:9098", Config{}, true},
		{broker, Config{Protocol: SASLPlaintext}, false},
		{broker, Config{TLS: tlsconfig.Config{AcceptInvalidCerts: true}}, false},
		{"ec2-1-2-3-4.eu-west-1.compute.amazonaws.com:9098", Config{}, false},
		{"b.kafka.eu-west-1.amazonaws.com.example.com:9098", Config{}, false},
	} {
		c.config.Mechanism, c.config.Access = MSKIAM, newRules(t, access.Options{})
		got, err := firstMessage(t, c.config, c.address)
		if strings.Contains(got, "/eu-west-1/") != c.isAllowed || access.IsDenied(err) == c.isAllowed {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}
