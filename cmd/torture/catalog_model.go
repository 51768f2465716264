package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// catalogState models a topic: whether it exists, its channels, and whether it is paused. A name is used either for the first two or for
// the last.
type catalogState struct {
	is       bool
	channels string
	paused   bool
}

// catalogModel specifies the legal histories of one topic.
var catalogModel = porcupine.Model{
	Partition: func(all []porcupine.Operation) (parts [][]porcupine.Operation) {
		byName := map[string][]porcupine.Operation{}
		for _, o := range all {
			name := o.Input.(asked).name
			byName[name] = append(byName[name], o)
		}
		for _, p := range byName {
			parts = append(parts, p)
		}
		return parts
	},
	Init: func() any { return catalogState{} },
	Step: func(state, input, output any) (bool, any) {
		is, in, out := state.(catalogState), input.(asked), output.(told)
		return is.step(in, out)
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v: %+v", input, output) },
}

func (s catalogState) step(in asked, out told) (bool, any) {
	has := s.is && in.on == "" || strings.Contains(s.channels, in.on) && in.on != ""
	switch {
	case in.what == "paused":
		return out.is == s.paused, s
	case in.what == "pause" || in.what == "unpause":
		s.paused = in.what == "pause"
	case in.what == "read" && in.on != "":
		return out.channels == s.channels, s
	case in.what == "read":
		return out.is == s.is, s
	case out.notFound:
		return !has, s
	case in.what == "create":
		s.is = true
		if in.on != "" && !has {
			both := []string{s.channels, in.on}
			slices.Sort(both)
			s.channels = strings.Join(both, "")
		}
	case in.on == "":
		s = catalogState{}
	default:
		s.channels = strings.ReplaceAll(s.channels, in.on, "")
	}
	return true, s
}

const checkPatience = 30 * time.Second

var errHistory = errors.New("what nodes told of creates and deletes cannot have been agreed on in any order")

// check looks for an order of all calls that explains every answer.
func (c *catalog) check() (checked bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch result, _ := porcupine.CheckOperationsVerbose(catalogModel, c.ops, checkPatience); result {
	case porcupine.Illegal:
		return true, fmt.Errorf("%w: %s", errHistory, c.illegal())
	case porcupine.Unknown:
		return false, nil
	}
	return true, nil
}

// illegal formats the calls of the first name for which there is no such order.
func (c *catalog) illegal() string {
	for _, part := range catalogModel.Partition(c.ops) {
		if porcupine.CheckOperations(catalogModel, part) {
			continue
		}
		slices.SortFunc(part, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
		var lines []string
		for _, o := range part {
			lines = append(lines, fmt.Sprintf("%v to %v: %s", time.Duration(o.Call), time.Duration(o.Return), catalogModel.DescribeOperation(o.Input, o.Output)))
		}
		return strings.Join(lines, "\n  ")
	}
	return ""
}
