//go:build servers

package console

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// browser is a Chromium with one tab. It uses only the keyboard, so each test also shows that its action needs no mouse.
type browser struct {
	t    *testing.T
	ctx  context.Context
	base string

	mu sync.Mutex
	// problems are errors of scripts, violations of the content policy, dialogs, and requests to other hosts.
	problems []string
}

func newBrowser(t *testing.T, address string) *browser {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(harness.Chromium(t)), chromedp.DisableGPU,
		chromedp.WSURLReadTimeout(patience), chromedp.WindowSize(1280, 800),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true), chromedp.Flag("hide-scrollbars", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}

	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(allocator)
	b := &browser{t: t, ctx: ctx, base: "http://" + address}
	t.Cleanup(func() {
		_ = chromedp.Cancel(ctx)
		cancel()
		stop()

		b.mu.Lock()
		defer b.mu.Unlock()
		for _, problem := range b.problems {
			t.Errorf("in the browser: %s", problem)
		}
	})

	fleettest.Must(t, chromedp.Listen(ctx, b.notice))
	return b
}

// openConsole signs in as a person does, with the address that mqbctl prints.
func openConsole(t *testing.T, f *fleet.Fleet, flags ...string) *browser {
	t.Helper()
	b := newBrowser(t, f.Addr("n1"))
	b.load(consoleURL(t, f, flags...))
	b.await("footer", "signed in as")

	return b
}

func consoleURL(t *testing.T, f *fleet.Fleet, flags ...string) string {
	t.Helper()
	address, err := f.Ctl(t.Context(), append([]string{"console"}, flags...)...)
	fleettest.Must(t, err)

	return strings.TrimSpace(string(address))
}

func (b *browser) notice(event any) {
	problem := ""
	switch event := event.(type) {
	case *runtime.EventExceptionThrown:
		problem = fmt.Sprintf("exception: %+v", event.ExceptionDetails.Exception)
	case *page.EventJavascriptDialogOpening:
		problem = "dialog: " + event.Message
	case *log.EventEntryAdded:
		if event.Entry.Source == "security" {
			problem = event.Entry.Text
		}
	case *network.EventRequestWillBeSent:
		if strings.HasPrefix(event.DocumentURL, b.base) && !strings.HasPrefix(event.Request.URL, b.base+"/") && !strings.HasPrefix(event.Request.URL, "data:") {
			problem = "request to " + event.Request.URL
		}
	}

	if problem != "" {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.problems = append(b.problems, problem)
	}
}

// load doesn't wait for the page, which may sign in and move on.
func (b *browser) load(address string) {
	b.t.Helper()
	_, err := chromedp.Call(b.ctx, page.Navigate, page.NavigateParams{URL: address})
	fleettest.Must(b.t, err)
}

func (b *browser) open(path string) {
	b.t.Helper()
	fleettest.Must(b.t, chromedp.Do(b.ctx, chromedp.Navigate(b.base+path)))
}

// script puts arguments into a script as JSON, in place of each %s.
func script(format string, args ...any) string {
	for i, arg := range args {
		encoded, _ := json.Marshal(arg)
		args[i] = encoded
	}

	return fmt.Sprintf(format, args...)
}

func evaluate[T any](b *browser, expression string) T {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	fleettest.Must(b.t, err)

	return value
}

// await returns the visible text of the elements that a selector finds, as soon as it matches a pattern.
func (b *browser) await(selector, pattern string) (text string) {
	b.t.Helper()
	read := script(`document.readyState == "complete" ? [...document.querySelectorAll(%s)].filter(e => e.checkVisibility()).map(e => e.innerText) : []`, selector)
	harness.Eventually(b.t, patience, func() error {
		texts, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]string](read))
		if text = strings.Join(texts, "\n"); err == nil && len(texts) > 0 && regexp.MustCompile("(?s)"+pattern).MatchString(text) {
			return nil
		}

		whole, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText`))
		return fmt.Errorf("%s has %q, want %s (error: %v) on %s", selector, text, pattern, err, whole)
	})

	return text
}

func (b *browser) count(selector string) int {
	b.t.Helper()
	return evaluate[int](b, script(`document.querySelectorAll(%s).length`, selector))
}

func (b *browser) press(keys string) {
	b.t.Helper()
	fleettest.Must(b.t, chromedp.Do(b.ctx, chromedp.KeyEvent(keys)))
}

// tabTo presses Tab until an element has the focus.
func (b *browser) tabTo(selector string) {
	b.t.Helper()
	b.await(selector, "")
	for range 200 {
		if evaluate[bool](b, script(`document.activeElement.matches(%s)`, selector)) {
			return
		}

		b.press(kb.Tab)
	}

	b.t.Fatalf("the keyboard doesn't reach %s", selector)
}

// activate uses a link or a button, and waits for the next page.
func (b *browser) activate(selector string) {
	b.t.Helper()
	b.tabTo(selector)
	b.submit()
}

// submit presses Enter, and waits for the next page.
func (b *browser) submit() {
	b.t.Helper()
	evaluate[bool](b, `document.body.classList.toggle("left", true)`)
	b.press(kb.Enter)
	b.await("body:not(.left)", "")
}

// fill replaces the text of a field.
func (b *browser) fill(selector, text string) {
	b.t.Helper()
	b.tabTo(selector)
	evaluate[bool](b, `document.activeElement.select(), true`)
	_, err := chromedp.Call(b.ctx, input.InsertText, input.InsertTextParams{Text: text})
	fleettest.Must(b.t, err)
}
