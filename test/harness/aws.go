package harness

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
)

// AWSServer speaks the protocol of SQS, and some that of SNS. It accepts all credentials.
type AWSServer struct{ *Server }

// newElasticMQ describes ElasticMQ, which has queues only, with the limits of SQS. If it stores them on its
// disk, it is half as fast.
func newElasticMQ(stores bool) *ServerKind {
	return &ServerKind{
		Name: "elasticmq",
		Install: func(t testing.TB) string {
			return JavaClasspath(t, "elasticmq", "1.7.1")
		},
		Command: func(program string, s *Server) Spec {
			config := fmt.Sprintf(`include classpath("application.conf")
node-address { protocol = http, host = 127.0.0.1, port = %d, context-path = "" }
rest-sqs { enabled = true, bind-port = %d, bind-hostname = "127.0.0.1", sqs-limits = strict }
rest-stats { enabled = false }
messages-storage { enabled = %t, uri = "jdbc:h2:%s;WRITE_DELAY=0" }
`, s.Port, s.Port, stores, filepath.Join(s.Dir, "messages"))
			file := filepath.Join(s.Dir, "elasticmq.conf")
			if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
				panic(err)
			}

			return Spec{Path: "java", Args: []string{"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dconfig.file=" + file, "-cp", program, "org.elasticmq.server.Main"}}
		},
	}
}

// The shared server is never restarted, so it keeps its queues in memory.
var sharedElasticMQ, ownElasticMQ = newElasticMQ(false), newElasticMQ(true)

// Moto has queues and topics. It keeps everything in memory.
var motoKind = ServerKind{
	Name: "moto",
	Install: func(t testing.TB) string {
		return PythonProgram(t, "moto-5.2.7", "moto_server", "moto[server]==5.2.7")
	},
	Command: func(program string, s *Server) Spec {
		return Spec{Path: program, Args: []string{"-H", "127.0.0.1", "-p", strconv.Itoa(s.Port)}}
	},
}

// SQS returns the server that the tests of this binary share. Use StartSQS to kill or freeze one.
func SQS(t testing.TB) *AWSServer { return &AWSServer{sharedElasticMQ.Shared(t)} }

// StartSQS starts a server that ends with the test.
func StartSQS(t testing.TB) *AWSServer { return &AWSServer{ownElasticMQ.Start(t)} }

// SNS returns the server that the tests of this binary share. It has queues too, but is slow.
func SNS(t testing.TB) *AWSServer { return &AWSServer{motoKind.Shared(t)} }

// URL returns http://host:port.
func (s *AWSServer) URL() string { return "http://" + s.Addr }

var awsCredentials = credentials.NewStaticCredentialsProvider("test", "test", "")

// awsConnections leaves no connections behind, which would look like leaked goroutines.
var awsConnections = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// Queues returns a client of SQS.
func (s *AWSServer) Queues() *sqs.Client {
	return sqs.New(sqs.Options{BaseEndpoint: aws.String(s.URL()), Region: "us-east-1", Credentials: awsCredentials, HTTPClient: awsConnections})
}

// Topics returns a client of SNS.
func (s *AWSServer) Topics() *sns.Client {
	return sns.New(sns.Options{BaseEndpoint: aws.String(s.URL()), Region: "us-east-1", Credentials: awsCredentials, HTTPClient: awsConnections})
}

var awsQueues atomic.Int64

// NewQueue creates a queue and returns its URL. The name of a FIFO queue ends with .fifo.
func (s *AWSServer) NewQueue(t testing.TB, suffix string, attributes map[string]string) string {
	t.Helper()
	name := fmt.Sprint("q", awsQueues.Add(1), suffix)
	queue, err := s.Queues().CreateQueue(context.WithoutCancel(t.Context()), &sqs.CreateQueueInput{QueueName: &name, Attributes: attributes})
	if err != nil {
		t.Fatalf("harness: create queue %s: %v", name, err)
	}

	return *queue.QueueUrl
}
