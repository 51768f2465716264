package main

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	clockTick = 10 * time.Millisecond // of the times in /proc
	patience  = 2 * time.Minute       // for a server to start, on a busy machine
)

// A server is the processes of one system, and their directory.
type server struct {
	dir      string
	setup    setup
	cert     certificate
	retain   bool   // acknowledged messages stay
	settings string // that nsqmesh's policy has in addition, in JSON with a comma before each
	groups   []*exec.Cmd
}

func (v *server) makeDir() (err error) {
	v.dir, err = os.MkdirTemp("", "peers-")
	if err == nil && v.setup.tls {
		v.cert, err = newCertificate(v.dir)
	}
	return err
}

// run starts a program in a process group of its own, and waits until it accepts connections at an address. It ends at the latest when
// this process does.
func (v *server) run(address string, env []string, words ...string) error {
	out, err := os.OpenFile(filepath.Join(v.dir, "output"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close()
	c := exec.Command(words[0], words[1:]...)
	c.Dir, c.Stdout, c.Stderr, c.Env = v.dir, out, out, append(os.Environ(), env...)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if v.setup.slowDisk {
		err = startWithSlowDisk(c, fsyncDelay())
	} else {
		err = c.Start()
	}
	if err != nil {
		return err
	}
	v.groups = append(v.groups, c)
	return awaitListening(address)
}

func (v *server) lastLog() []byte {
	out, _ := os.ReadFile(filepath.Join(v.dir, "output"))
	return out[max(0, len(out)-1000):]
}

// last returns the program that was started last.
func (v *server) last() *exec.Cmd { return v.groups[len(v.groups)-1] }

// kill ends the processes as a crash does. Their files stay.
func (v *server) kill() {
	for len(v.groups) > 0 {
		v.killGroup(v.last())
	}
}

func (v *server) killGroup(c *exec.Cmd) {
	_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
	_ = c.Wait()
	v.groups = slices.DeleteFunc(v.groups, func(other *exec.Cmd) bool { return other == c })
}

// end kills the server and removes its files.
func (v *server) end() {
	v.kill()
	_ = os.RemoveAll(v.dir)
}

// cpu returns the time that the processes have used, with that of their children that have ended.
func (v *server) cpu() (sum time.Duration) {
	for pid, f := range v.stats() {
		var user, system time.Duration
		_, _ = fmt.Sscan(f[13]+" "+f[14], &user, &system)
		var own unix.Timespec
		_ = unix.ClockGettime(int32(^pid<<3|2), &own) // the clock of clock_getcpuclockid(3); /proc counts in steps of 10 ms
		sum += (user+system)*clockTick + time.Duration(own.Nano())
	}
	return sum
}

// memory is what the processes have in memory, in bytes.
func (v *server) memory() (sum int64) {
	for _, f := range v.stats() {
		pages, _ := strconv.ParseInt(f[21], 10, 64)
		sum += pages * int64(os.Getpagesize())
	}
	return sum
}

// stats returns the fields of /proc/PID/stat after the name, by process id.
func (v *server) stats() map[int][]string {
	all := map[int][]string{}
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range stats {
		b, _ := os.ReadFile(file)
		f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:])) // a program's name may contain spaces
		if len(f) > 21 && slices.ContainsFunc(v.groups, func(c *exec.Cmd) bool { return f[2] == fmt.Sprint(c.Process.Pid) }) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			all[pid] = f
		}
	}
	return all
}

// cpuWhenQuiet waits, for at most 3 s, until the server has done what it put off.
func (v *server) cpuWhenQuiet() time.Duration {
	const look = 50 * time.Millisecond
	used := v.cpu()
	for range 3 * time.Second / look {
		time.Sleep(look)
		before := used
		if used = v.cpu(); used-before < look/10 {
			break
		}
	}
	return used
}

// retry calls try until it succeeds, for systems that accept connections before they can serve them.
func retry(try func() error) (err error) {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if err = try(); err == nil {
			break
		}
	}
	return err
}

// awaitListening waits until somebody accepts connections at an address.
func awaitListening(address string) error {
	return retry(func() error {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return c.Close()
	})
}

// freeAddress is a loopback address that nobody uses.
func freeAddress() (address, port string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	defer l.Close()
	_, port, _ = net.SplitHostPort(l.Addr().String())
	return l.Addr().String(), port
}

// otherCPU is the time that all cores have worked for other programs than this one and the servers that it has started and ended.
func otherCPU() time.Duration {
	b, _ := os.ReadFile("/proc/stat")
	var user, nice, system, idle, wait, irq, soft, steal time.Duration
	_, _ = fmt.Sscanf(string(b), "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &wait, &irq, &soft, &steal)
	sum := (user + nice + system + irq + soft + steal) * clockTick
	return sum - usedCPU(syscall.RUSAGE_SELF) - usedCPU(syscall.RUSAGE_CHILDREN)
}

// usedCPU returns the user and system time of this process or its children, as getrusage(2) names them.
func usedCPU(who int) time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(who, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func cpuShare(cpu, took time.Duration) float64 {
	return max(0, cpu.Seconds()/took.Seconds()/float64(runtime.NumCPU()))
}

// machine describes the hardware as far as it matters.
func machine() string {
	model := "unknown processor"
	cpus, _ := os.ReadFile("/proc/cpuinfo")
	if _, after, ok := strings.Cut(string(cpus), "model name\t: "); ok {
		model, _, _ = strings.Cut(after, "\n")
	}
	return fmt.Sprintf("%d cores (%s), an fsync takes %v", runtime.NumCPU(), model, fsyncTime().Round(10*time.Microsecond))
}

// fsyncTime returns the median time of an fsync, or 0 if it cannot be measured.
func fsyncTime() time.Duration {
	f, err := os.CreateTemp("", "peers-")
	if err != nil {
		return 0
	}
	defer f.Close()
	_ = os.Remove(f.Name())
	took := make([]time.Duration, 51)
	for i := range took {
		_, _ = f.Write(make([]byte, 4096))
		start := time.Now()
		_ = f.Sync()
		took[i] = time.Since(start)
	}
	slices.Sort(took)
	return took[25]
}
