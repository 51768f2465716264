package browser

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nsqio/go-nsq"
)

var (
	screenshots     = flag.String("screenshots", "", "take the pictures of the manual into this `folder`")
	screenshotsWait = flag.Duration("screenshots-after", 4*time.Minute, "how long to trade before, so that graphs have something to show")
)

// TestScreenshots takes the pictures of docs/screenshots.
func TestScreenshots(t *testing.T) {
	if *screenshots == "" {
		t.Skip("make screenshots takes them")
	}
	t.Run("shop", photographShop)
	t.Run("tutorial", photographTutorial)
	t.Run("schedule", photographSchedule)
}

func photographShop(t *testing.T) {
	b := startBrowser(t)
	s := startShop(t)
	page := b.open("http://"+s.nodes[0].addr.AdminHTTP, 1280, 860)
	page.visit("/topics/reports")
	page.press("Pause")
	page.press("Pause the topic")
	time.Sleep(*screenshotsWait)
	page.visit("/messages?topic=reports&channel=archive")
	page.screenshot("messages-light")
	page.visit("/")
	page.screenshot("overview-light")
}

// photographTutorial shows the channel of docs/tutorial.md while the printer is jammed.
func photographTutorial(t *testing.T) {
	const channel = "/topics/jobs/workers"
	b, node := startBrowser(t), startNode(t, "--node-name=node1")
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 410)
	page.visit("/actions/change-policy")
	page.fill("pattern", "jobs", "set.retry-delay", "15m..2h", "set.max-attempts", "5", "set.dead-letter-topic", "jobs_dead")
	page.press("Set the policy")
	post(t, node.nsqd("/topic/create?topic=jobs"), "")
	post(t, node.nsqd("/channel/create?topic=jobs&channel=workers"), "")
	for range 2 {
		startWorker(t, node, func(m *nsq.Message) error {
			return fmt.Errorf("%q, attempt %d: the printer is jammed", m.Body, m.Attempts)
		})
	}
	post(t, node.nsqd("/pub?topic=jobs"), "invoice 8")
	page.awaitOffer(channel, "Retry all now")
	page.says(channel, "Deferred 1 ", "the printer is jammed")
	page.screenshot("failed-job-light")
}

// photographSchedule shows a topic like that of docs/scheduling.md, after the first tick of its quickest entry.
func photographSchedule(t *testing.T) {
	const topic = "/topics/reports"
	b, node := startBrowser(t), startNode(t, "--node-name=node1")
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 472)
	post(t, node.nsqd("/topic/create?topic=reports"), "")
	post(t, node.nsqd("/channel/create?topic=reports&channel=workers"), "")
	post(t, node.nsqd("/policy/change?pattern=reports"), `{"replace": "/job", "schedule": `+strconv.Quote(`
		CRON_TZ=Europe/Berlin 30 2 * * * {"job": "sales"}
		off @every 1h {"job": "sync", "full": false}
		@every 10s {"job": "rates"}`)+`}`)
	time.Sleep(15 * time.Second)
	page.visit(topic)
	page.screenshot("schedule-light")
}

// screenshot saves the window as a PNG with a palette, which is enough for these pages.
func (p *tab) screenshot(name string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	picture, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil {
		p.t.Fatalf("take a picture of %s: %v", p.location(), err)
	}
	taken, err := png.Decode(bytes.NewReader(picture))
	if err != nil {
		p.t.Fatal(err)
	}
	var small bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, fewColours(taken)); err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(*screenshots, name+".png"), small.Bytes(), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

// fewColours reduces a picture to its 256 most frequent colours.
func fewColours(picture image.Image) *image.Paletted {
	bounds := picture.Bounds()
	count := map[color.RGBA]int{}
	at := func(x, y int) color.RGBA { return color.RGBAModel.Convert(picture.At(x, y)).(color.RGBA) }
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			count[at(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(count), func(a, b color.RGBA) int { return cmp.Compare(count[b], count[a]) })
	var most color.Palette
	for _, c := range colours[:min(256, len(colours))] {
		most = append(most, c)
	}
	nearest := map[color.RGBA]uint8{}
	few := image.NewPaletted(bounds, most)
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			c := at(x, y)
			if _, known := nearest[c]; !known {
				nearest[c] = uint8(most.Index(c))
			}
			few.SetColorIndex(x, y, nearest[c])
		}
	}
	return few
}
