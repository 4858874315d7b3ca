package api

import (
	"strings"
	"testing"
)

func TestLongReasonKeepsItsCauseAndHasNoRequestID(t *testing.T) {
	const short = "prepare sink: route r: no such table"
	long := "prepare sink: route r: object_store: probe s3://nope/x: operation error S3: PutObject, https response error StatusCode: 404, " +
		"RequestID: MWBEAG9N, HostID: " + strings.Repeat("x", 100) + ", api error NoSuchBucket: The specified bucket does not exist."
	for reason, want := range map[string]string{short: short, long: "output: route r: object_store: probe s3://nope/x: the bucket does not exist"} {
		if got := reasonLabel(reason); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
