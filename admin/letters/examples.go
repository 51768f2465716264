package letters

import (
	"cmp"
	"regexp"
	"slices"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

const (
	// maxExamples limits the list. Errors that differ only in ids fill it up to examplesOfIDs.
	maxExamples   = 16
	examplesOfIDs = 3

	// manyValues is the number of different words from which a place is taken to hold ids.
	manyValues = 32

	// idBytes limits what IDs shows of a place. It is enough for a dozen codes.
	idBytes = 60

	// maxPlaces bounds Examples to about ten megabytes.
	maxPlaces = 1024
)

// Examples picks errors that show how letters differ. In "order 17: returned 503", the second word
// has countless values, and the last one has few. So the last one may be a cause, and each of its
// values gets an example, however rare or late it is. The zero value is ready for use.
type Examples struct {
	// places holds the same as byKey, in the order in which they were met.
	places []*place
	byKey  map[placeKey]*place

	// cut counts the errors that lack their end.
	cut int64
}

// placeKey names a place by the index of its word. The word before, unless it is an id, keeps
// different kinds of errors apart.
type placeKey struct {
	index  int
	before string
}

// place holds the different words that errors have at one place, up to manyValues.
type place struct {
	index, letters int

	// errors has the first error with each of words.
	words, errors []string
}

// Add reads the error of a letter.
func (e *Examples) Add(m *api.FoundMessage) {
	if m.Letter == nil || m.Letter.Error == "" {
		return
	}
	if errtext.LooksCut(m.Letter.Error) {
		e.cut++
	}
	var before string
	for i, word := range wordsOf(m.Letter.Error) {
		if p := e.placeAt(placeKey{i, before}); p != nil {
			p.add(word, m.Letter.Error)
		}
		if before = word; errtext.MayBeID(word) {
			before = ""
		}
	}
}

var beyondASCII = regexp.MustCompile(`[[:^ascii:]]+`)

// wordsOf returns the words by which errors are compared.
func wordsOf(text string) []string {
	spaced := text
	if utf8.RuneCountInString(text) < len(text) { // Chinese has no space between an id and a code
		spaced = beyondASCII.ReplaceAllString(text, " $0 ")
	}
	words := errtext.Words(spaced)
	if errtext.IsCutError(text) && len(words) > 1 {
		return words[:len(words)-1] // the last one is a fragment
	}
	return append(words, "") // an error also differs from another by ending sooner
}

// placeAt returns a place, or nil if it is new and there is no room for it.
func (e *Examples) placeAt(key placeKey) *place {
	p := e.byKey[key]
	if p == nil && len(e.places) < maxPlaces {
		if e.byKey == nil {
			e.byKey = map[placeKey]*place{}
		}
		p = &place{index: key.index}
		e.byKey[key], e.places = p, append(e.places, p)
	}
	return p
}

func (p *place) add(word, text string) {
	p.letters++
	if !p.holdsIDs() && !slices.Contains(p.words, word) {
		p.words, p.errors = append(p.words, word), append(p.errors, text)
	}
}

func (p *place) holdsIDs() bool { return len(p.words) == manyValues }

// repeats returns how many letters share a word on average. The more do, the likelier it is a cause.
func (p *place) repeats() float64 {
	if p.holdsIDs() {
		return 0
	}
	return float64(p.letters) / float64(len(p.words))
}

// List returns different errors, beginning with those that most likely differ in their cause.
func (e *Examples) List() []string { return examplesOf(e.places) }

// Causes is List without the errors that differ only in IDs. It is empty if that leaves no difference.
func (e *Examples) Causes() []string {
	return examplesOf(slices.DeleteFunc(slices.Clone(e.places), func(p *place) bool { return len(p.words) < 2 || p.seemsToHoldIDs() }))
}

// IDs returns, for each place whose words hardly repeat, the first of them. In a few letters, a code looks like an id too.
func (e *Examples) IDs() (all []string) {
	for _, p := range e.places {
		if len(p.words) < 2 || !p.seemsToHoldIDs() || len(all) == maxExamples {
			continue
		}
		text := cmp.Or(p.words[0], "nothing")
		for i, word := range p.words[1:] {
			if i > 0 && len(text)+len(word) > idBytes {
				text += ", …"
				break
			}
			text += ", " + cmp.Or(word, "nothing")
		}
		all = append(all, text)
	}
	return all
}

func (p *place) seemsToHoldIDs() bool { return p.repeats() < 2 }

func examplesOf(places []*place) (all []string) {
	type wordAt struct {
		index int
		word  string
	}
	isShown := map[wordAt]bool{}
	likeliestFirst := func(a, b *place) int { return cmp.Compare(b.repeats(), a.repeats()) }
	for _, p := range slices.SortedStableFunc(slices.Values(places), likeliestFirst) {
		limit := maxExamples
		if p.holdsIDs() {
			limit = examplesOfIDs
		}
		for i, text := range p.errors {
			if len(all) >= limit || isShown[wordAt{p.index, p.words[i]}] {
				continue
			}
			all = append(all, text)
			for index, word := range wordsOf(text) {
				isShown[wordAt{index, word}] = true
			}
		}
	}
	return all
}

// Warnings says in words if errors were cut.
func (e *Examples) Warnings() []string {
	if e.cut == 0 {
		return nil
	}
	return []string{"the error was cut in " + admin.Plural(e.cut, "letter") + ", which may hide another cause"}
}
