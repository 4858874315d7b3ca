//go:build servers

package console

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

var screenshots = flag.String("screenshots", "", "`directory` for a picture of each page, at both sizes and in both themes")

const maxAssetBytes = 200_000

type look struct {
	size, theme   string
	width, height int64
}

// The first two looks have both sizes and both themes. The others are checked only with -screenshots.
var looks = []look{{"phone", "dark", 390, 760}, {"desktop", "light", 1280, 720}, {"phone", "light", 390, 760}, {"desktop", "dark", 1280, 720}}

const runAxe = `axe.run({resultTypes: ["violations"]}).then(result => result.violations.flatMap(v => v.nodes.map(n => v.id + ": " + n.html + ": " + n.failureSummary)))`

// inspect checks the present page in each look: its accessibility, its width and its weight.
func (b *browser) inspect(name string) {
	b.t.Helper()

	// An update in the middle would change the page under axe.
	evaluate[bool](b, `window.hold = event => event.preventDefault(), document.addEventListener("htmx:after:request", hold), true`)
	defer evaluate[bool](b, `document.removeEventListener("htmx:after:request", hold), true`)
	evaluate[bool](b, harness.AxeCore(b.t)+";true")

	selected := looks[:2]
	if *screenshots != "" {
		selected = looks
	}

	for _, l := range selected {
		fleettest.Must(b.t, chromedp.Do(b.ctx, chromedp.EmulateViewport(l.width, l.height)))
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: l.theme}, {Name: "prefers-reduced-motion", Value: "reduce"}},
		})
		fleettest.Must(b.t, err)

		title := fmt.Sprintf("%s-%s-%s", name, l.size, l.theme)
		for _, violation := range evaluate[[]string](b, runAxe) {
			b.t.Errorf("%s: %s", title, violation)
		}

		if width := evaluate[int64](b, `document.documentElement.scrollWidth`); width > l.width {
			b.t.Errorf("%s: the page is %d pixels wide", title, width)
		}

		b.savePicture(title)
	}

	weight := evaluate[int](b, `performance.getEntriesByType("resource").filter(r => /\.(js|css)\b/.test(r.name)).reduce((sum, r) => sum + r.decodedBodySize, 0)`)
	if weight == 0 || weight >= maxAssetBytes {
		b.t.Errorf("%s loads %d bytes of scripts and styles", name, weight)
	}
}

func (b *browser) savePicture(title string) {
	b.t.Helper()
	if *screenshots == "" {
		return
	}

	picture, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	fleettest.Must(b.t, err)
	fleettest.Must(b.t, os.MkdirAll(*screenshots, 0o755))
	fleettest.Must(b.t, os.WriteFile(filepath.Join(*screenshots, title+".png"), picture, 0o644))
}
