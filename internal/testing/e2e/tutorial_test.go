package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// finishedJob matches the line that the example worker prints for a job that is done.
var finishedJob = regexp.MustCompile(`(?m)^("[^"]+"), attempt \d+: done$`)

// tutorialReader follows docs/tutorial.md. Like a person, it looks at the effect of a step before it takes the next.
type tutorialReader struct {
	*pageShell
	workers []*toolProcess
}

// followTutorial runs the commands of the page, and waits for the workers to finish each job that the page shows as done.
func followTutorial(s *pageShell, page string) {
	r := &tutorialReader{pageShell: s}
	for i, block := range strings.Split(page, "```") {
		if i%2 == 0 {
			continue
		}
		for _, command := range shellLines("```" + block + "```") {
			if r.step(command); s.t.Failed() {
				return
			}
		}
		for _, job := range finishedJob.FindAllStringSubmatch(block, -1) {
			r.awaitFinished(job[1])
		}
	}
	for _, worker := range r.workers {
		worker.interrupt()
	}
}

func (r *tutorialReader) step(line string) {
	r.t.Helper()
	switch words := strings.Fields(r.substitute(line)); {
	case strings.HasPrefix(line, "go build -o bin/ "):
		mustRun(r.t, exec.Command("go", "build", "-C", r.root, "-buildvcs=false", "-o", r.dir, words[len(words)-1]))
	case words[0] == "worker":
		worker := exec.Command(filepath.Join(r.dir, "worker"), words[1:]...)
		worker.Dir = r.dir
		r.workers = append(r.workers, startCommand(r.t, r.node, worker))
	case words[0] == "touch": // the earlier jobs are done, and all nodes have the policy
		for n := range 7 {
			r.awaitFinished(fmt.Sprintf(`"invoice %d"`, n+1))
		}
		r.run("nsqmesh mesh --check --wait=30s")
		r.run(line)
	case strings.HasPrefix(line, "nsqmesh channel lag"):
		r.awaitOutput("channel lag jobs", "the printer is jammed")
		r.awaitOutput("channel retry jobs/workers --preview", "would retry 1 message")
		r.run(line)
	case words[0] == "kill":
		r.run(line)
		r.awaitOutput("mesh", `node3 +dead`)
	default:
		r.run(line)
	}
}

func (r *tutorialReader) awaitOutput(command, pattern string) {
	r.t.Helper()
	want := regexp.MustCompile(pattern)
	testkit.Wait(r.t, pattern+" in the output of "+command, func() bool {
		_, out, _ := runTool(r.t, r.node, "", strings.Fields(command)...)
		return want.MatchString(out)
	})
}

// awaitFinished waits for any worker and any attempt, because both depend on the machine's load.
func (r *tutorialReader) awaitFinished(job string) {
	r.t.Helper()
	done := regexp.MustCompile(regexp.QuoteMeta(job) + `, attempt \d+: done`)
	testkit.Wait(r.t, "a worker to finish "+job, func() bool {
		return slices.ContainsFunc(r.workers, func(w *toolProcess) bool { return done.MatchString(w.out.String()) })
	})
}
