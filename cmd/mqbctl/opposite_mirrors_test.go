package main

import (
	"strings"
	"testing"
)

func TestValidateRefusesOppositeMirrors(t *testing.T) {
	t.Parallel()
	r := mqbctl(t, "", "validate", writeFile(t, "r.yaml", `routes:
  forth: {faithful_copy: true, input: {kafka: {url: "old:9092", topic: t}}, output: {kafka: {url: "new:9092", topic: t}}}
  back: {faithful_copy: true, input: {kafka: {url: new, topic: t}}, output: {kafka: {url: "kafka://old", topic: t}}}`))
	if r.code == 0 || !strings.Contains(r.err, "mirrors in the opposite direction") {
		t.Errorf("%+v", r)
	}
}
