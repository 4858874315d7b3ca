package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/lease"
)

func TestOnlyVerboseAndJSONShowTheChainOfAnError(t *testing.T) {
	t.Parallel()
	const chain = "list partitions: route orders: kafka b:9092: topic t: metadata: unable to dial: dial tcp b:9092: connect: connection refused"
	const brief = "orders: n1: input: kafka b:9092: topic t: connection refused (check the address and that the server is running)"
	n := newNode(t)
	if r := n.runCtl(t, "", "apply", "-f", writeFile(t, "r.yaml", plain)); r.code != 0 {
		t.Fatal(r)
	}

	if r := n.runCtl(t, "", "apply", "-f", writeFile(t, "r.yaml", strings.ReplaceAll(plain, "orders", "other"))); r.code != 0 {
		t.Fatal(r)
	}

	n.putKey(t, n.keys.Status("n1"), lease.Encode(lease.NodeStatus{Node: "n1", Routes: []lease.RouteStatus{{Route: "orders", Error: chain}}}))
	for command, want := range map[string]string{
		"leases": brief, "routes": brief, "routes orders": brief,
		"leases -v": chain, "routes --verbose": chain, "leases -o json": chain, "routes -o json": chain, "-o table -v routes orders": chain,
	} {
		if r := n.runCtl(t, "", strings.Fields(command)...); r.code != 0 || !strings.Contains(r.out, want) {
			t.Errorf("%s: %+v", command, r)
		}
	}

	if r := n.runCtl(t, "", "leases", "other"); r.code != 0 || strings.Contains(r.out, "refused") {
		t.Errorf("the error of another route: %+v", r)
	}
}

func TestVerboseWorksBeforeACommandAndAloneItPrintsTheVersion(t *testing.T) {
	file := writeFile(t, "r.yaml", "routes: {r: {input: {file: {path: /nowhere/a.csv}}, output: {null: {}}}}")
	run := " run " + file + " --data-dir " + filepath.Join(t.TempDir(), "state")
	for command, want := range map[string]string{
		run:              "mqbctl: route r: input: stat /nowhere/a.csv: no such file or directory\nhint: check the path",
		"-v" + run:       "mqbctl: route r: input: file source: stat",
		run + " -o json": "mqbctl: route r: input: file source: stat",
		"-v":             "mqbctl " + cluster.Version,
	} {
		var out strings.Builder
		if execute(t.Context(), strings.Fields(command), nil, &out, &out); !strings.Contains(out.String(), want) {
			t.Errorf("%s: %s", command, &out)
		}
	}
}
