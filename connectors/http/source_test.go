package http_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/listen"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	if job := strings.Fields(os.Getenv(proxyRole)); len(job) == 2 {
		runBareProxy(job[0], job[1])
	}

	if job := strings.Fields(os.Getenv(clientsRole)); len(job) == 2 {
		clients, _ := strconv.Atoi(job[1])
		attackListener(job[0], clients)
	}

	harness.AtEnd(func() {
		http.DefaultClient.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		listen.Shutdown(ctx)
	})
	harness.Main(m)
}

func decode(t *testing.T, input, output string) *route.Spec {
	t.Helper()
	spec, err := route.DecodeRoute(t.Name(), "input: {"+input+"}\noutput: {"+output+"}\n", builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return spec
}

var epochs atomic.Uint64

func claimOf(spec *route.Spec) connectors.Claim {
	return connectors.Claim{
		Route: spec.Name, RouteUID: "uid", Series: "s1", Epoch: epochs.Add(1), Spec: spec, Budget: message.NewBudget(message.DefaultBudget),
		Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler), Partition: connectors.Partition{ID: "n1"},
	}
}

// listener is an http input on a free port.
type listener struct {
	t      *testing.T
	spec   *route.Spec
	source connectors.Source
	url    string
	log    *slog.Logger
}

func newListener(t *testing.T, keys string) *listener {
	t.Helper()
	address := fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))
	spec := decode(t, fmt.Sprintf("http: {url: %q%s}", address, keys), "response: {}")
	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1", Budget: message.NewBudget(message.DefaultBudget)})
	if err != nil {
		t.Fatal(err)
	}

	return &listener{t: t, spec: spec, source: source, url: "http://" + address, log: slog.New(slog.DiscardHandler)}
}

func (l *listener) open() connectors.CallServer {
	l.t.Helper()
	claim := claimOf(l.spec)
	claim.Log = l.log
	reader, err := l.source.Open(l.t.Context(), claim)
	if err != nil {
		l.t.Fatal(err)
	}

	return reader.(connectors.CallServer)
}

// serve answers requests until the end of the test, or until the returned function is called.
func (l *listener) serve(handle connectors.CallHandler) (stop func()) {
	l.t.Helper()
	reader := l.open()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = reader.Serve(ctx, handle)
		_ = reader.Close()
	}()
	stop = func() {
		cancel()
		<-ended
	}
	l.t.Cleanup(stop)
	return stop
}

// post returns the status and the text of the answer.
func post(url, body string) string {
	return do(http.MethodPost, url, strings.NewReader(body), nil)
}

func do(method, url string, body io.Reader, header http.Header) string {
	request, err := http.NewRequest(method, url, body)
	if err != nil {
		return err.Error()
	}

	if header != nil {
		request.Header = header
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return strings.TrimSpace(fmt.Sprint(response.StatusCode, " ", string(text)))
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %s, want %s", what, got, want)
	}
}

func TestEachOutcomeHasItsStatus(t *testing.T) {
	t.Parallel()
	l := newListener(t, ", request_timeout_ms: 3000")
	l.serve(func(ctx context.Context, batch, replies *message.Batch) error {
		switch text := string(batch.Payload(0)); text {
		case "refused":
			return &connectors.RowsError{Rows: []connectors.RowError{{Err: errors.New("postgres at db.internal says no")}}}
		case "returned":
			return connectors.Connection(errors.New("postgres is away"))
		case "slow":
			<-ctx.Done()
			return ctx.Err()
		case "no answer":
			return nil
		case "status":
			replies.Append([]byte("not here"), batch.Msg(0).Ordinal, 0)
			replies.AddText("http_status_code", "404")
		default:
			replies.AppendFrom(batch, 0)
		}

		return nil
	})
	for text, want := range map[string]string{
		"hello": "200 hello", "no answer": "202", "status": "404 not here", "refused": "422 the message was refused",
		"returned": "503 the route is not running, try again", "slow": "504 no answer in time",
	} {
		expect(t, text, post(l.url, text), want)
	}
}

// Hazard: a client forges metadata of mqb, secrets travel on to other systems, or only the last
// cookie reaches the client.
func TestHeadersBecomeMetadataAndBack(t *testing.T) {
	t.Parallel()
	l := newListener(t, ", message_id_header: X-Id, custom_headers: {X-Served-By: mqb}")
	var seen sync.Map
	l.serve(func(_ context.Context, batch, replies *message.Batch) error {
		for i := range batch.MetaLen(0) {
			name, value := batch.MetaAt(0, i)
			seen.Store(string(name), string(value))
		}

		replies.AppendFrom(batch, 0)
		replies.AddText("set-cookie", "a=1; Path=/\nb=2")
		return nil
	})
	request, _ := http.NewRequest(http.MethodPut, l.url+"/a%20b?x=1", strings.NewReader("hello"))
	request.Header = http.Header{
		"Authorization": {"Bearer secret"}, "Http_method": {"FORGED"}, "Mqb.src.http_authorization": {"FORGED"}, "Mq_bridge.message_id": {"FORGED"},
		"X-Id": {"m1"}, "Content-Type": {"text/x"}, "X-Two": {"a", "b"},
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}

	_ = response.Body.Close()
	for name, want := range map[string]string{
		"http_method": "PUT", "http_path": "/a%20b", "http_query": "x=1", "mqb.src.http_authorization": "Bearer secret",
		route.MessageIDKey: "m1", "content-type": "text/x", "x-two": "a, b",
	} {
		got, _ := seen.Load(name)
		expect(t, name, fmt.Sprint(got), want)
	}

	expect(t, "cookies", fmt.Sprint(response.Header["Set-Cookie"]), "[a=1; Path=/ b=2]")
	expect(t, "type", response.Header.Get("Content-Type")+response.Header.Get("X-Served-By"), "text/xmqb")
	for name := range response.Header {
		if strings.Contains(strings.ToLower(name), "auth") || strings.HasPrefix(name, "Http") || name == "User-Agent" {
			t.Errorf("the header %s of the request came back", name)
		}
	}
}

// Hazard: a caller gets the answer of another one, or 202 before its record is durable.
func TestBatchedCallersWaitForTheirOwnOutcome(t *testing.T) {
	t.Parallel()
	l := newListener(t, "")
	reader := l.open()
	defer reader.Close()
	answers := make(chan string, 10)
	for n := range 10 {
		go func() { answers <- fmt.Sprint(n, ": ", post(l.url, fmt.Sprint(n))) }()
	}

	replies := message.NewBatch()
	var end message.Position
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for read := 0; read < 10; {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatal(err)
		}

		for i := range batch.Len() {
			switch text := string(batch.Payload(i)); text {
			case "3":
				reader.Refuse(batch.Msg(i).Ordinal, errors.New("no"))
			case "4": // no answer
			default:
				replies.Append([]byte("to "+text), batch.Msg(i).Ordinal, 0)
			}
		}

		read += batch.Len()
		end = batch.End
		batch.Release()
	}

	reader.Answer(replies)
	select {
	case early := <-answers:
		t.Errorf("answered before the record was durable: %s", early)
	default:
	}

	if err := reader.Settle(t.Context(), end); err != nil {
		t.Fatal(err)
	}

	var got []string
	for range 10 {
		got = append(got, <-answers)
	}

	slices.Sort(got)
	want := "0: 200 to 0,1: 200 to 1,2: 200 to 2,3: 422 the message was refused,4: 202,5: 200 to 5,6: 200 to 6,7: 200 to 7,8: 200 to 8,9: 200 to 9"
	expect(t, "answers", strings.Join(got, ","), want)
}

// Hazard: a route that is changed refuses requests, or loses the body of one that the old run has
// read already.
func TestRequestsOutliveTheRunsOfTheRoute(t *testing.T) {
	t.Parallel()
	l := newListener(t, "")
	echo := func(_ context.Context, batch, replies *message.Batch) error {
		replies.AppendFrom(batch, 0)
		return nil
	}
	stop := l.serve(echo)
	var ended atomic.Bool
	var clients sync.WaitGroup
	var answered atomic.Int64
	for range 8 {
		clients.Go(func() {
			for n := 0; !ended.Load(); n++ {
				if got := post(l.url, fmt.Sprint(n)); got != fmt.Sprint("200 ", n) {
					t.Errorf("got %s", got)
					return
				}

				answered.Add(1)
			}
		})
	}

	for range 20 {
		before := answered.Load()
		harness.Eventually(t, 10*time.Second, func() error {
			if answered.Load() < before+20 {
				return errors.New("no answers")
			}

			return nil
		})
		stop()
		stop = l.serve(echo)
	}

	ended.Store(true)
	clients.Wait()
}

func TestARunThatFailsAsksItsCallersToTryAgain(t *testing.T) {
	t.Parallel()
	l := newListener(t, "")
	reader := l.open()
	answer := make(chan string)
	go func() { answer <- post(l.url, "x") }()
	if _, err := reader.Read(t.Context()); err != nil {
		t.Fatal(err)
	}

	_ = reader.Close()
	expect(t, "answer", <-answer, "503 the route is not running, try again")
}

// endless is a body that never ends.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestBodiesAreLimited(t *testing.T) {
	t.Parallel()
	l := newListener(t, ", max_body_bytes: 1000, request_timeout_ms: 3000, basic_auth: [u, p]")
	l.serve(func(_ context.Context, batch, replies *message.Batch) error {
		replies.AppendFrom(batch, 0)
		return nil
	})
	var bomb bytes.Buffer
	w := gzip.NewWriter(&bomb)
	_, _ = w.Write(make([]byte, 1<<20))
	_ = w.Close()
	auth := func(more ...string) http.Header {
		header := http.Header{"Authorization": {"Basic dTpw"}}
		for i := 0; i < len(more); i += 2 {
			header.Set(more[i], more[i+1])
		}

		return header
	}
	silent, write := io.Pipe()
	defer write.Close()
	for _, c := range []struct {
		name   string
		body   io.Reader
		header http.Header
		want   string
	}{
		{"small", strings.NewReader("abc"), auth(), "200 abc"},
		{"large", bytes.NewReader(make([]byte, 1001)), auth(), "413 the body is too large: the limit is 1000 bytes (max_body_bytes)"},
		{"endless", io.LimitReader(endless{}, 1<<20), auth(), "413 the body is too large: the limit is 1000 bytes (max_body_bytes)"},
		{"decompression bomb", &bomb, auth("Content-Encoding", "gzip"), "413 the body is too large: the limit is 1000 bytes (max_body_bytes)"},
		{"never sent", silent, auth(), "408 "},
		{"unknown encoding", strings.NewReader("x"), auth("Content-Encoding", "br"), "415 unknown content-encoding"},
		{"no password", strings.NewReader("x"), nil, "401 unauthorized"},
		{"wrong password", strings.NewReader("x"), http.Header{"Authorization": {"Basic dTpx"}}, "401 unauthorized"},
	} {
		if got := do(http.MethodPost, l.url, c.body, c.header); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// clientsRole is set in the process that attacks a listener: its address and the number of slow
// clients.
const clientsRole = "MQB_TEST_CLIENTS"

// attackListener opens connections that send a body slowly, and some that send bodies without an
// end. It stays until it is killed.
func attackListener(address string, clients int) {
	dial := func(headers string) net.Conn {
		c, err := net.Dial("tcp", address)
		if err != nil {
			fmt.Println("dial:", err)
			os.Exit(1)
		}

		_, _ = io.WriteString(c, "POST / HTTP/1.1\r\nHost: h\r\n"+headers+"\r\n\r\n")
		return c
	}
	open := make([]net.Conn, 0, clients)
	for range clients {
		c := dial("Content-Length: 1000000")
		_, _ = c.Write([]byte("{"))
		open = append(open, c)
	}

	chunk := append(append([]byte("10000\r\n"), make([]byte, 1<<16)...), "\r\n"...)
	for range 10 {
		go func() {
			for pace := time.Tick(10 * time.Millisecond); ; {
				c := dial("Transfer-Encoding: chunked")
				for _, err := c.Write(chunk); err == nil; _, err = c.Write(chunk) {
					<-pace
				}

				_ = c.Close()
			}
		}()
	}

	fmt.Println(len(open), "clients")
	select {}
}

// Hazard: clients that send slowly, vanish or never end a body take all memory, or keep others out.
//
//tier:all
func TestTenThousandSlowClientsHarmNobody(t *testing.T) {
	const clients = 10_000
	l := newListener(t, fmt.Sprint(", request_timeout_ms: 3600000, max_connections: ", clients-100))
	l.serve(func(_ context.Context, batch, replies *message.Batch) error {
		replies.AppendFrom(batch, 0)
		return nil
	})
	expect(t, "the first client", post(l.url, "hello"), "200 hello")
	// Its connection is now the oldest idle one, so the listener replaces it. A request that is sent
	// on it at that moment gets no answer.
	http.DefaultClient.CloseIdleConnections()

	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	goroutines := runtime.NumGoroutine()
	address := strings.TrimPrefix(l.url, "http://")
	attack := harness.Start(t, harness.Spec{Name: "clients", Path: os.Args[0], Env: []string{fmt.Sprintf("%s=%s %d", clientsRole, address, clients)}})
	harness.Eventually(t, time.Minute, func() error {
		if !strings.Contains(attack.Log(), fmt.Sprint(clients, " clients")) {
			return errors.New("not all clients are connected")
		}

		return nil
	})

	// The slow clients have an hour, so an answer shows that nobody waits until they give up.
	for range 20 {
		expect(t, "another client", post(l.url, "hello"), "200 hello")
	}

	runtime.GC()
	runtime.ReadMemStats(&after)
	used := int64(after.HeapInuse+after.StackInuse) - int64(before.HeapInuse+before.StackInuse)
	if t.Logf("the clients take %d MiB", used>>20); used > clients*40<<10+message.DefaultBudget {
		t.Errorf("the clients take %d MiB", used>>20)
	}

	attack.Kill()
	expect(t, "a client after the others have vanished", post(l.url, "hello"), "200 hello")
	harness.Eventually(t, time.Minute, func() error {
		if left := runtime.NumGoroutine() - goroutines; left > 100 {
			return fmt.Errorf("%d goroutines are left of clients that have vanished", left)
		}

		return nil
	})
}

// Hazard: fire_and_forget waits for the output, or forgets the message at once.
func TestFireAndForgetAnswersFirst(t *testing.T) {
	t.Parallel()
	l := newListener(t, ", fire_and_forget: true")
	release, done := make(chan struct{}), make(chan string, 1)
	stop := l.serve(func(_ context.Context, batch, _ *message.Batch) error {
		<-release
		done <- string(batch.Payload(0))
		return nil
	})
	expect(t, "answer", post(l.url, "hello"), "202")
	close(release)
	stop() // waits for the message
	expect(t, "message", <-done, "hello")
}

// Hazard: a request that the next run took over times out, and its connection cancels all later requests.
//
//tier:all
func TestAConnectionOutlivesTheTimeoutOfARequestThatChangedRuns(t *testing.T) {
	t.Parallel()
	l := newListener(t, ", request_timeout_ms: 2000")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	first := l.open()
	defer first.Close()
	_ = first.Serve(ended, func(context.Context, *message.Batch, *message.Batch) error { return nil })

	conn, err := net.Dial("tcp", strings.TrimPrefix(l.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	in := bufio.NewReader(conn)
	exchange := func(text, want string) {
		_, _ = io.WriteString(conn, text)
		response, err := http.ReadResponse(in, nil)
		if err != nil || response.Status != want {
			t.Fatalf("%q: got %+v, %v", text, response, err)
		}

		_ = response.Body.Close()
	}

	exchange("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n", "100 Continue")
	l.serve(func(ctx context.Context, _, _ *message.Batch) error {
		<-ctx.Done()
		<-time.After(100 * time.Millisecond) // an output that is slow to give up

		return ctx.Err()
	})
	exchange("x", "504 Gateway Timeout")
	exchange("GET / HTTP/1.1\r\nHost: h\r\n\r\n", "504 Gateway Timeout")
}
