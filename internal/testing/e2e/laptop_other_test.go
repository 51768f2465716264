//go:build !linux

package e2e

import "testing"

func isolateThread(t *testing.T) {
	t.Log("commands can reach all ports: only Linux has network namespaces")
}
