package traces

import (
	"slices"
	"strings"
)

// The frames around a handler say how our package happened to call it: on a thread or in a child, after a
// poll or after a finish, in this release or the last. They differ from job to job, and say nothing about
// the bug. The node leaves them out, and not the packages, so that workers of any release agree.

// WithoutPlumbing returns an error without the frames of our packages, and those with which the runtime
// schedules a handler.
func WithoutPlumbing(text string) string {
	var kept strings.Builder
	kept.Grow(len(text))
	var python pythonStack
	var js jsStack
	for line := range strings.Lines(text) {
		rest := strings.TrimLeft(line, " \t|") // Python draws a bar beside a group of exceptions
		indent := len(line) - len(rest)
		inPython, inJS := python.isPlumbing(indent, rest), js.isPlumbing(indent, rest)
		if !inPython && !inJS && !repeatsTask(line, kept.String()) {
			kept.WriteString(line)
		}
	}
	if kept.Len() == len(text) {
		return text
	}
	return strings.TrimSuffix(kept.String(), "\n")
}

// repeatsTask reports whether a line is the last one of a trace, in which our worker for Django names a task that
// already has a frame. Workers of 1.1.0 send no such line. Without that frame, as after a kill, only it tells tasks apart.
func repeatsTask(line, before string) bool {
	rest, namesTask := strings.CutPrefix(line, "The job was task '")
	if !namesTask || strings.HasSuffix(line, "\n") {
		return false
	}
	task, _, _ := strings.Cut(rest, "'")
	return strings.Contains(before, ", in "+task[strings.LastIndexByte(task, '.')+1:]+"\n")
}

// pythonStack reads a traceback line by line.
type pythonStack struct {
	// plumbingIndent is the indent of the current frame if that is plumbing, and otherwise 0.
	plumbingIndent int
}

func (s *pythonStack) isPlumbing(indent int, line string) bool {
	if s.plumbingIndent > 0 && indent > s.plumbingIndent { // the quoted code of that frame
		return true
	}
	s.plumbingIndent = 0
	if rest, isFrame := strings.CutPrefix(line, `File "`); isFrame {
		path, _, _ := strings.Cut(rest, `"`)
		if isPythonPlumbing(path) {
			s.plumbingIndent = indent
		}
	}
	return s.plumbingIndent > 0
}

// isPythonPlumbing takes only our private modules for ours, because a user's folder may have our name too.
// The frames of a Future differ by whether it was done when we began to wait for it.
func isPythonPlumbing(path string) bool {
	folder, file := splitPath(path)
	isPrivate := strings.HasPrefix(file, "_") && !strings.HasPrefix(file, "__")
	return isPrivate && endsInAny(folder, "nsqmesh", "nsqmesh/_tasks", "nsqmesh/django", "concurrent/futures")
}

// jsStack reads the stacks of Node.js line by line. Each begins with its innermost frame.
type jsStack struct {
	hasFrame, hasUsersFrame bool

	// isOutsideHandler is set from our frame that has called the user's code. Further frames of the user
	// only show who has started or woken the worker.
	isOutsideHandler bool
}

func (s *jsStack) isPlumbing(indent int, line string) bool {
	frame, isFrame := strings.CutPrefix(line, "at ")
	if !isFrame || indent == 0 {
		*s = jsStack{}
		return false
	}
	isInnermost := !s.hasFrame
	s.hasFrame = true
	place := strings.TrimPrefix(strings.TrimRight(frame, ")\r\n"), "async ")
	folder, _ := splitPath(place)
	switch {
	case isOurJSFolder(folder):
		s.isOutsideHandler = s.hasUsersFrame
		return true
	case isInRuntime(place):
		return !isInnermost // that one has thrown the error
	}
	s.hasUsersFrame = true
	return s.isOutsideHandler
}

// isOurJSFolder also knows the package's place in a clone, to which npm links.
func isOurJSFolder(folder string) bool {
	if parent, name := splitPath(folder); name == "tasks" {
		folder = parent
	}
	return endsInAny(folder, "node_modules/nsqmesh/lib", "httpapi/clients/nodejs/lib")
}

// isInRuntime reports whether a frame, without its closing bracket, is in Node.js itself or in a built-in function.
func isInRuntime(frame string) bool {
	return strings.HasPrefix(frame, "node:") || strings.Contains(frame, " (node:") ||
		strings.HasSuffix(frame, " (<anonymous>") || (strings.HasPrefix(frame, "Promise.") && strings.Contains(frame, " (index "))
}

// splitPath splits a path of any system at its last separator.
func splitPath(path string) (folder, file string) {
	i := strings.LastIndexAny(path, `/\`)
	return path[:max(i, 0)], path[i+1:]
}

func endsInAny(folder string, endings ...string) bool {
	return slices.ContainsFunc(endings, func(names string) bool { return endsIn(folder, names) })
}

// endsIn reports whether a folder of any system ends with some whole names, which have slashes between them.
func endsIn(folder, names string) bool {
	for names != "" {
		var have, want string
		folder, have = splitPath(folder)
		if names, want = splitPath(names); have != want {
			return false
		}
	}
	return true
}
