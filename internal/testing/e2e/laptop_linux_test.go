package e2e

import (
	"os/exec"
	"syscall"
	"testing"
)

// isolateThread gives the calling thread a network with only a loopback of its own, if the test has the privilege.
func isolateThread(t *testing.T) {
	ip, err := exec.LookPath("ip")
	if err == nil {
		err = syscall.Unshare(syscall.CLONE_NEWNET)
	}
	if err != nil {
		t.Logf("commands can reach all ports: %v", err)
		return
	}
	if out, err := exec.Command(ip, "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Errorf("start the loopback: %v: %s", err, out)
	}
}
