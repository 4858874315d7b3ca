//go:build servers

package seeds

import (
	"errors"
	"io"
	"regexp"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/checkpoint"
	s3store "github.com/mqbridge/mqb/checkpoint/s3"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestMinIOTakesPartsButNoCheckpoints(t *testing.T) {
	url := harness.StartMinIO(t)
	r, send := newKafkaRoute(t, "kafka-to-s3.yaml", "kafka_to_s3", "MQB__KAFKA_TO_S3__OUTPUT__OBJECT_STORE__URL="+url)
	send(`{"n":"order-a"}`, `{"n":"order-b"}`)
	r.crashAt("part.linked=kill")
	send(`{"n":"order-c"}`)
	r.run()

	config, err := dial.Parse(url)
	fleettest.Must(t, err)
	client, err := config.Open(t.Context())
	fleettest.Must(t, err)
	defer client.Close()

	listed, err := client.API.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &client.Bucket, Prefix: new("part-")})
	fleettest.Must(t, err)
	var orders string
	for _, object := range listed.Contents {
		part, err := client.API.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &client.Bucket, Key: object.Key})
		fleettest.Must(t, err)
		text, err := io.ReadAll(part.Body)
		fleettest.Must(t, errors.Join(err, part.Body.Close()))
		for _, match := range regexp.MustCompile(`order-(.)`).FindAllSubmatch(text, -1) {
			orders += string(match[1])
		}
	}

	expect(t, "orders", orders, "abc")

	// Passing the probe for parts must not count for checkpoints.
	fleettest.Must(t, s3store.ProbeCreate(t.Context(), url))
	if _, err := s3store.Open(t.Context(), url); !errors.Is(err, checkpoint.ErrUnsafe) {
		t.Errorf("as a checkpoint store: %v", err)
	}
}
