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
			name := o.Input.(catalogRequest).name
			byName[name] = append(byName[name], o)
		}
		for _, p := range byName {
			parts = append(parts, p)
		}
		return parts
	},
	Init: func() any { return catalogState{} },
	Step: func(state, input, output any) (bool, any) {
		is, in, out := state.(catalogState), input.(catalogRequest), output.(catalogResult)
		return is.step(in, out)
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v: %+v", input, output) },
}

func (s catalogState) step(in catalogRequest, out catalogResult) (bool, any) {
	has := (s.is && in.channel == "") || (strings.Contains(s.channels, in.channel) && in.channel != "")
	switch {
	case in.action == "paused":
		return out.yes == s.paused, s
	case in.action == "pause" || in.action == "unpause":
		s.paused = in.action == "pause"
	case in.action == "read" && in.channel != "":
		return out.channels == s.channels, s
	case in.action == "read":
		return out.yes == s.is, s
	case out.notFound:
		return !has, s
	case in.action == "create":
		s.is = true
		if in.channel != "" && !has {
			both := []string{s.channels, in.channel}
			slices.Sort(both)
			s.channels = strings.Join(both, "")
		}
	case in.channel == "":
		s = catalogState{}
	default:
		s.channels = strings.ReplaceAll(s.channels, in.channel, "")
	}
	return true, s
}

const checkPatience = 30 * time.Second

var errHistory = errors.New("the answers to catalog calls are not linearizable")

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
