package pages

import (
	"cmp"
	"fmt"
	"html/template"
	"net/http"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // containers and Windows have no files of zones
)

// The node writes and reads all times in the reader's zone, so tables, graphs and typed times agree, with or without scripts. The zone of
// the node itself is never used.

const (
	// chosenZoneCookie is set by the form in the footer.
	chosenZoneCookie = "nsqmesh-zone"

	// browserZoneCookie is set by zone.js.
	browserZoneCookie = "nsqmesh-browser-zone"
)

var zoneName = regexp.MustCompile(`^[A-Z][\w+/-]{1,63}$`)

// loadZone returns the zone with a name such as Europe/Paris, or nil.
func loadZone(name string) *time.Location {
	if !zoneName.MatchString(name) || name == "Local" {
		return nil
	}
	zone, _ := time.LoadLocation(name) // it is nil for an unknown name
	return zone
}

// readerZone returns the zone that the user chose, else that of her browser, else UTC.
func readerZone(req *http.Request) *time.Location {
	return cmp.Or(loadZone(preference(req, chosenZoneCookie)), loadZone(preference(req, browserZoneCookie)), time.UTC)
}

// setZone stores the user's choice. An empty name returns to the zone of the browser.
func (p *Pages) setZone(w http.ResponseWriter, req *http.Request) {
	name := strings.ReplaceAll(strings.TrimSpace(req.FormValue("zone")), " ", "_")
	if strings.EqualFold(name, "UTC") {
		name = "UTC"
	}
	if name != "" && loadZone(name) == nil {
		v := p.visit(req)
		v.Back = p.Admin.LocalPath(req.FormValue("back"))
		p.render(w, v, http.StatusBadRequest, "zone", "Unknown time zone", req.FormValue("zone"))
		return
	}
	p.setPreference(w, req, chosenZoneCookie, name)
}

// now returns the present time in the user's time zone, which is also the zone in which times that she enters are
// parsed.
func (v *visit) now() time.Time { return time.Now().In(v.Zone) }

// FullTime formats a time to the millisecond, with its zone.
func (v *visit) FullTime(t time.Time) string {
	return t.In(v.Zone).Format("2006-01-02 15:04:05.000 MST")
}

// shortTime formats a time for a list, with its zone. It leaves out the present year.
func (v *visit) shortTime(t time.Time) string {
	t = t.In(v.Zone)
	if t.Year() != v.now().Year() {
		return t.Format("2006-01-02 15:04 MST")
	}
	return t.Format("Jan 2 15:04:05 MST")
}

// Time returns shortTime as an element. Its tooltip is in UTC, for comparing with logs and with readers elsewhere.
func (v *visit) Time(t time.Time) template.HTML { return timeElement(t, v.shortTime(t)) }

// dueTime formats a time at which something is due. It always has the year, since a list of them may span two.
func (v *visit) dueTime(t time.Time) string { return t.In(v.Zone).Format("2006-01-02 15:04:05 MST") }

// DueTime returns dueTime as an element like that of Time.
func (v *visit) DueTime(t time.Time) template.HTML { return timeElement(t, v.dueTime(t)) }

func timeElement(t time.Time, text string) template.HTML {
	utc := t.UTC().Format("2006-01-02T15:04:05.000Z")
	return template.HTML(fmt.Sprintf(`<time datetime="%s" title="%[1]s">%s</time>`, utc, template.HTMLEscapeString(text)))
}

// Reloadable reports whether zone.js may reload the page. It must not after a POST, which would submit the form again.
func (v *visit) Reloadable() bool { return !v.wasPosted() }
