package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestValidateRefusesADeduplicationBeforeItsID(t *testing.T) {
	t.Parallel()
	const problem = "route orders: deduplication reads mqb.id before id sets it"
	steps := strings.NewReplacer("ID", `{id: "${payload:n}"}`,
		"DEDUP", `{deduplication: {store: "memory://order", ttl_seconds: 60, key: "${metadata:mqb.id}"}}`,
		"ARRIVED", `{deduplication: {store: "memory://order", ttl_seconds: 60, key: "${message:id}"}}`)

	for list, isRefused := range map[string]bool{
		"steps: [DEDUP, ID]": true, "middlewares: [ID, DEDUP]": true,
		"steps: [ID, DEDUP]": false, "middlewares: [DEDUP, ID]": false,
		"steps: [DEDUP]": false, "steps: [ID, DEDUP, ID]": false, "steps: [ARRIVED, ID]": false,
	} {
		dir := t.TempDir()
		in := writeInput(t, dir, "in.jsonl", `{"message_id":"a","payload":"{\"n\":1}"}`+"\n")
		file := writeInput(t, dir, "r.yaml", fmt.Sprintf("orders:\n  input: {file: {path: %q}, %s}\n  output: {\"null\": {}}\n", in, steps.Replace(list)))
		if r := mqbctl(t, "", "validate", file); (r.code != 0) != isRefused || strings.Contains(r.err, problem) != isRefused {
			t.Errorf("validate %s: %+v", list, r)
		}

		if !isRefused {
			continue
		}

		// Its messages arrive with an id, so it still runs.
		if r := mqbctl(t, "", "run", file, "--data-dir", filepath.Join(dir, "state")); r.code != 0 || strings.Count(r.err, problem) != 1 {
			t.Errorf("run %s: %+v", list, r)
		}
	}
}
