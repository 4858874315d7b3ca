//go:build servers

package traces_test

import (
	"crypto/tls"
	"database/sql"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

const traceID, callerID = "0123456789abcdef0123456789abcdef", "00000000000000aa"

// call sends one request of a trace, once the route listens.
func call(t *testing.T, address, body string) {
	t.Helper()
	harness.Eventually(t, time.Minute, func() error {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address, strings.NewReader(body))
		request.Header, request.Close = http.Header{"Traceparent": {"00-" + traceID + "-" + callerID + "-01"}, "Tracestate": {"shop=1"}}, true
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}

		if _ = answer.Body.Close(); answer.StatusCode == http.StatusServiceUnavailable {
			return fmt.Errorf("status %s", answer.Status)
		}

		return nil
	})
}

func refuseBad(_ *http.Request, body string) int {
	if strings.Contains(body, "bad") {
		return http.StatusUnprocessableEntity
	}

	return http.StatusOK
}

func TestSpansTellOfDeadLettersWithoutTheirContent(t *testing.T) {
	t.Parallel()
	c, n := newCollector(t), startNode(t, "{\"n\":1}\nconfidential\n{\"n\":1,\"bad\":\"confidential\"}\n{\"n\":0}\n")
	check(t, n.copyInput(t, c.step()+", {filter: n > 0}",
		fmt.Sprintf(`{http: {url: "%s/?token=confidential"}, steps: [retry, {dlq: {endpoint: {file: {path: DIR/dead}}}}]}`, serve(t, refuseBad))))

	c.expect(t, "0 process file done", "0 send http done", "1 process file dead_lettered ERROR data input:filter",
		"2 process file dead_lettered ERROR data output", "2 send http dead_lettered ERROR data output 1", "3 process file done")
	if text := fmt.Sprint(c.received()); strings.Contains(text, "confidential") {
		t.Error(text)
	}
}

func TestAnUnreadableRecordHasAFailedSpan(t *testing.T) {
	t.Parallel()
	c := newCollector(t)
	startNode(t, strings.Repeat("x", 2000)+"\n{}\n").apply(t, `r: {max_record_bytes: 1KiB, input: {file: {path: DIR/in, format: raw}}, output: {null: {}, steps: [%s, {dlq: {endpoint: null}}]}}`, c.step())

	c.await(t, 3)
	c.expect(t, "0 process file dead_lettered ERROR data read", "1 process file done", "1 send null done")
}

func TestATransactionEndsOnlyTheSpansOfItsRows(t *testing.T) {
	t.Parallel()
	c, n := newCollector(t), startNode(t, "{\"n\":1}\n{\"n\":-1}\n{\"n\":2}\n")
	db, err := sql.Open("sqlite", filepath.Join(n.dir, "db"))
	check(t, err)
	_, err = db.ExecContext(t.Context(), "CREATE TABLE t (n integer CHECK (n > 0))")
	check(t, err)
	check(t, db.Close())

	if n.copyInput(t, c.step(), `{sqlx: {url: "sqlite://DIR/db", table: t, columns: auto}}`) == nil {
		t.Error("the route passed the bad row")
	}

	c.expect(t, "0 process file done", "0 send t done", "1 process file failed ERROR data", "1 send t failed ERROR data",
		"2 process file returned ERROR data", "2 send t returned ERROR data")
}

func TestConcurrentCallersHaveTheirOwnSpans(t *testing.T) {
	t.Parallel()
	c, address := newCollector(t), fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	startNode(t, "").apply(t, `r: {input: {http: {url: %q}, steps: [%s, {filter: n > 0}]}, output: {request: {to: {http: {url: %q}}, forward_to: response}}}`,
		address, c.step(), serve(t, refuseBad))
	call(t, address, `{"n":1}`)
	call(t, address, "no JSON")

	ids := map[string]bool{}
	for _, s := range c.await(t, 4) {
		ids[s["id"]] = true
	}

	c.expect(t, "0 process http done", "0 send http done", "0 send response done", "1 process http failed ERROR data")
	if len(ids) != 4 {
		t.Errorf("ids: %v", ids)
	}
}

func TestARecordIsSentAgainWithTheSameTraceparent(t *testing.T) {
	t.Parallel()
	c, sent := newCollector(t), make(chan string, 10)
	var answered atomic.Int64
	service := serve(t, func(r *http.Request, _ string) int {
		answered.Store(time.Now().UnixNano())
		if sent <- r.Header.Get("Traceparent"); len(sent) == 1 {
			return http.StatusBadGateway
		}

		return http.StatusOK
	})
	check(t, startNode(t, "{}\n").copyInput(t, c.step(), fmt.Sprintf(`{http: {url: %q}}`, service)))

	c.expect(t, "0 process file returned ERROR connection", "0 send http failed ERROR connection 1", "0 process file done", "0 send http done")
	first, second := <-sent, <-sent
	for _, s := range c.received() {
		isNamed := first == "00-"+s["trace"]+"-"+s["id"]+"-01"
		if first != second || isNamed != (s.show("name", "mqb.outcome", "mqb.epoch") == "send http done 2") {
			t.Errorf("sent %s and %s: %v", first, second, s)
		}

		if at := fmt.Sprint(answered.Load()); s["status"] == "" && (at < s["start"] || at > s["end"]) {
			t.Errorf("the write at %s is outside of %v", at, s)
		}
	}
}

func TestPartsAndStepsDoNotSeeANewTraceparent(t *testing.T) {
	t.Parallel()
	c, n := newCollector(t), startNode(t, "{}\n")
	check(t, n.copyInput(t, c.step(), `{fanout: [{name: a, file: {path: DIR/parts, format: normal, name_by: source_position}},
  {name: b, file: {path: DIR/out, format: normal}, steps: [{filter: meta.traceparent == null}]}]}`))

	c.expect(t, "0 process file done", "0 send file done", "0 send file done")
	if part, file := n.read(t, "parts/part*"), n.read(t, "out"); strings.Contains(part, "traceparent") || !strings.Contains(file, "traceparent") {
		t.Errorf("part: %sfile: %s", part, file)
	}
}

func TestAuthenticatedMetadataStaysAsItIs(t *testing.T) {
	t.Parallel()
	c, n := newCollector(t), startNode(t, "{}\n")
	check(t, n.copyInput(t, c.step(), `{file: {path: DIR/out, format: normal},
  steps: [{encryption: {key: "`+strings.Repeat("A", 43)+`=", authenticate_metadata: [traceparent]}}]}`))

	if file := n.read(t, "out"); strings.Contains(file, "traceparent") || len(c.received()) != 2 {
		t.Errorf("%s%v", file, c.received())
	}
}

func TestATracePassesThroughASharedOutbox(t *testing.T) {
	t.Parallel()
	c := newCollector(t)
	startNode(t, "{}\n").apply(t, `r: {delivery_mode: shared_outbox, input: {file: {path: DIR/in}, steps: [%s]}, output: {file: {path: DIR/out}}}`, c.step())

	spans := c.await(t, 4)
	if slices.ContainsFunc(spans, func(s span) bool { return s["trace"] != spans[0]["trace"] }) {
		t.Error(spans)
	}
}

func TestBothProtocolsUseTLSAndHeaders(t *testing.T) {
	t.Parallel()
	identity := harness.NewAuthority(t).Issue(t, "collector")
	certificate, err := tls.LoadX509KeyPair(identity.Cert, identity.Key)
	check(t, err)

	for protocol, contentType := range map[string]string{"grpc": "application/grpc", "http/protobuf": "application/x-protobuf"} {
		c := newUnstartedCollector(t)
		c.EnableHTTP2, c.TLS = true, &tls.Config{Certificates: []tls.Certificate{certificate}, ClientAuth: tls.RequireAnyClientCert}
		c.StartTLS()

		step := fmt.Sprintf(`{otel: {endpoint: %q, protocol: %s, service_name: shop, headers: {X-Team: "${secret:file:DIR/in}"}, tls: {ca_file: %q, cert_file: %q}}}`,
			c.URL, protocol, identity.CA, identity.Bundle)
		check(t, startNode(t, "sesame\n").copyInput(t, step, "null"))

		if spans := c.received(); len(spans) != 2 || spans[0]["service.name"] != "shop" || c.header.Get("X-Team") != "sesame" || c.header.Get("Content-Type") != contentType {
			t.Errorf("%s: %v, %v", protocol, spans, c.header)
		}
	}
}

func TestACollectorThatNeverAnswersDoesNotHoldUpARoute(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000")
	t.Setenv("OTEL_BSP_MAX_QUEUE_SIZE", "100")
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", serve(t, func(r *http.Request, _ string) int {
		<-r.Context().Done()
		return http.StatusOK
	}))

	input := strings.Repeat("{}\n", 5000)
	n := startNode(t, input)
	check(t, n.copyInput(t, "otel", "{file: {path: DIR/out, format: raw}}"))

	n.expectLog(t, "otel: spans not exported")
	if n.read(t, "out") != input {
		t.Error("the output differs")
	}
}

func TestWithoutACollectorNothingChanges(t *testing.T) {
	t.Parallel()
	n := startNode(t, "{}\n")
	check(t, n.copyInput(t, "otel", "{file: {path: DIR/out, format: normal}}"))

	n.expectLog(t, "otel: has no effect without a collector")
	if file := n.read(t, "out"); strings.Contains(file, "traceparent") {
		t.Error(file)
	}
}

func TestAccessRulesApplyToTheCollector(t *testing.T) {
	c, allowed := newCollector(t), newCollector(t).Listener.Addr().String()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", c.URL)

	for _, protocol := range []string{"grpc", "http/protobuf"} {
		t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
		n := startNode(t, "{}\n", allowed)
		if _, err := n.Apply(t.Context(), "r: {input: {static: x, steps: ["+c.step()+"]}}"); err == nil || !strings.Contains(err.Error(), "input.steps[0].otel.endpoint") {
			t.Errorf("apply: %v", err)
		}

		check(t, n.copyInput(t, "otel", "null"))
		n.expectLog(t, "egress")
		c.expect(t)
	}
}

func TestWrongSettingsAreRefused(t *testing.T) {
	t.Parallel()
	c, n := newCollector(t), startNode(t, "{}\n")
	for steps, want := range map[string]string{
		"{otel: {protocol: http/json}}":                            "steps[0].otel.protocol",
		"{otel: {sample_ratio: 10}}":                               "steps[0].otel.sample_ratio",
		`{otel: {endpoint: "` + c.Listener.Addr().String() + `"}}`: "endpoint must be a URL",
		c.step() + ", {otel: {service_name: a}}":                   "otel: has different settings",
	} {
		if _, err := n.Apply(t.Context(), "r: {input: {static: x, steps: ["+steps+"]}}"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", steps, err)
		}
	}
}

func TestWrongVariablesDoNotStopARoute(t *testing.T) {
	for name, value := range map[string]string{"PROTOCOL": "http/json", "TIMEOUT": "10s", "CERTIFICATE": filepath.Join(t.TempDir(), "missing.pem")} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "https://"+newCollector(t).Listener.Addr().String())
			t.Setenv("OTEL_EXPORTER_OTLP_"+name, value)
			n := startNode(t, "{}\n")
			check(t, n.copyInput(t, "otel", "{file: {path: DIR/out, format: raw}}"))

			n.expectLog(t, "otel: exports no traces: ")
			if got := n.read(t, "out"); got != "{}\n" {
				t.Errorf("got %q", got)
			}
		})
	}
}
