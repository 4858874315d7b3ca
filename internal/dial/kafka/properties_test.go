package kafka

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/security/access"
)

const plainModule = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "

const confluentFile = `# Required connection configs for Kafka producer, consumer, and admin
bootstrap.servers=pkc-1.eu-west-1.aws.confluent.cloud:9092
security.protocol=SASL_SSL
` + plainModule + `username='KEY' \
    password='hunter2+/=';
sasl.mechanism=PLAIN 
=========
========= Schema Registry
client.dns.lookup=use_all_dns_ips
acks=all
basic.auth.user.info={{ SR_API_KEY }}:{{ SR_API_SECRET }}
hunter2`

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	return path
}

func TestPropertiesFilesOfUsers(t *testing.T) {
	windows := strings.ReplaceAll(confluentFile, "\n", "\r\n")
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)
	confluent := Config{Protocol: SASLSSL, Mechanism: Plain, Username: "KEY", Password: "hunter2+/="}
	for name, c := range map[string]struct {
		text        string
		route, want Config
	}{
		"Confluent": {text: confluentFile, want: confluent},
		"Windows":   {text: "\uFEFF" + windows, want: confluent},
		"UTF-16":    {text: wide, want: confluent},
		"the route wins": {
			text: plainModule + `username="a" password="{{ CLUSTER_API_SECRET }}";`, route: Config{Password: "new"}, want: Config{Username: "a", Password: "new"},
		},
		"escapes": {text: plainModule + `username=app-1 password="a\\"b\\\\c\\101\\t${x}` + "\xe4\" ;", want: Config{Username: "app-1", Password: "a\"b\\cA\t${x}ä"}},
		"librdkafka": {
			text: "client.id : me\nsecurity.protocol=sasl_ssl\nsasl.mechanisms=scram-sha-512\nsasl.username=a\nsasl.password=b\nssl.ca.location=ca.pem",
			want: Config{ClientID: "me", Protocol: SASLSSL, Mechanism: ScramSHA512, Username: "a", Password: "b", TLS: tlsconfig.Config{CAFile: "ca.pem"}},
		},
		"OAuth": {
			text: "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://idp/token\n" +
				`sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId='a' clientSecret='b' scope='c' extension_logicalCluster='lkc-1' extension_identityPoolId='p';`,
			want: Config{Mechanism: OAuthBearer, OAuth: OAuth{TokenURL: "https://idp/token", ClientID: "a", ClientSecret: "b", Scope: "c", Extensions: "logicalCluster=lkc-1,identityPoolId=p"}},
		},
		"MSK":       {text: "sasl.mechanism = AWS_MSK_IAM\nsasl.jaas.config = software.amazon.msk.auth.iam.IAMLoginModule required;", want: Config{Mechanism: MSKIAM}},
		"leftovers": {text: "security.protocol=PLAINTEXT\nssl.truststore.location=/gone\n" + plainModule + "username=a password=b;", want: Config{Protocol: Plaintext}},
	} {
		c.route.PropertiesFile = writeFile(t, "client.properties", c.text)
		got, unused, err := ReadProperties(c.route)
		if got.stores = nil; err != nil || got != c.want {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, c.want)
		}

		if c.want == confluent && !slices.Equal(unused, []string{"acks", "basic.auth.user.info", "bootstrap.servers", "client.dns.lookup"}) {
			t.Errorf("%s: unused are %v", name, unused)
		}
	}
}

func TestAPropertiesFileThatCannotWorkIsExplainedWithoutItsSecrets(t *testing.T) {
	jks := writeFile(t, "trust.jks", "\xfe\xed\xfe\xed\x00\x00\x00\x02")
	for text, want := range map[string]string{
		plainModule + "username='{{ CLUSTER_API_KEY }}' password='hunter2';":                       "username: is a placeholder",
		plainModule + "username='a' password='${file:/hunter2:key}';":                              "password: is a placeholder",
		plainModule + "username='a' password='hunter2;":                                            "check the quotes",
		plainModule + "username='a'\npassword='hunter2';":                                          "needs both",
		"sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required keyTab='hunter2';": "Kerberos",
		"sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required awsRoleArn='a';":    "awsRoleArn: mqb lacks",
		`ssl.keystore.password=hunter2\users`:                                                      "not a valid properties file",
		"ssl.keystore.key=-----BEGIN hunter2":                                                      "only from files",
		"ssl.truststore.password=hunter2\nssl.truststore.location=" + jks:                          fmt.Sprintf("keytool -importkeystore -srckeystore %q", jks),
		"ssl.keystore.password=hunter2\nssl.keystore.location=" + writeFile(t, "a.p12", "junk"):    "check ssl.keystore.password",
	} {
		_, _, err := ReadProperties(Config{PropertiesFile: writeFile(t, "client.properties", text)})
		if said := fmt.Sprint(err); !strings.Contains(said, want) || strings.Contains(said, "hunter2") {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestAPropertiesFileAndItsStoresObeyTheAccessRules(t *testing.T) {
	outside := writeFile(t, "ca.pem", "-----BEGIN CERTIFICATE-----")
	for _, key := range []string{"ssl.truststore.location", "ssl.keystore.location", "ssl.ca.location"} {
		inside := writeFile(t, "client.properties", key+"="+outside)
		rules, err := access.New(access.Options{FileRoots: []string{filepath.Dir(inside)}})
		if err != nil {
			t.Fatal(err)
		}

		for _, file := range []string{inside, outside} {
			if _, err := Client(Config{URL: "127.0.0.1:1", PropertiesFile: file, Access: rules}); !errors.As(err, new(*access.Denied)) {
				t.Errorf("%s, %s: %v", key, file, err)
			}
		}
	}
}

// A password survives the escapes of JAAS and of the file, and other text causes no panic.
func FuzzProperties(f *testing.F) {
	f.Add(confluentFile, `a"b\c`)
	f.Add(plainModule+`extension_a="\\777" b='`, "ä;\t =")
	f.Fuzz(func(t *testing.T, text, password string) {
		if file, err := parseProperties([]byte(text)); err == nil {
			_ = new(Config).takeLogin(file)
		}

		if !utf8.ValidString(password) || placeholder.MatchString(password) {
			return
		}

		var c Config
		escaped := strings.NewReplacer(`\`, `\\\\`, `"`, `\\"`, "\n", `\\n`, "\r", `\\r`).Replace(password)
		file, err := parseProperties([]byte(plainModule + `password="` + escaped + `";`))
		if err == nil {
			err = c.takeLogin(file)
		}

		if err != nil || c.Password != password {
			t.Errorf("%q became %q: %v", password, c.Password, err)
		}
	})
}
