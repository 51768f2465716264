package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// badWire reads packets from a device and writes most of them back, delayed and reordered.
type badWire struct{ device io.ReadWriter }

const (
	badDevice = "bad0"
	badRoutes = "78"                  // the routing table that leads to it
	lostOfAll = 33                    // one in this many packets is lost
	leastLate = 2 * time.Millisecond  // minimum delay of the other packets
	mostLate  = 18 * time.Millisecond // far more than the gap between packets of a burst, so they are reordered
)

// forward returns when the device is closed.
func (w badWire) forward() {
	for {
		packet := make([]byte, 2048)
		n, err := w.device.Read(packet)
		if err != nil {
			return
		}
		if rand.N(lostOfAll) > 0 {
			time.AfterFunc(leastLate+rand.N(mostLate-leastLate), func() { _, _ = w.device.Write(packet[:n]) })
		}
	}
}

// degrade routes all packets through a badWire: those between hosts, and those between hosts and this process.
func (w *namespaces) degrade() (mend func(), err error) {
	device, err := openDevice(badDevice)
	if err != nil {
		return nil, fmt.Errorf("open a network device: %w", err)
	}
	go badWire{device}.forward()
	rules := [][]string{{"iif", "lo", "to", allHosts}}
	for i := range maxHosts {
		rules = append(rules, []string{"iif", hostPort(i)})
	}
	change := func(verb string) (err error) {
		for _, rule := range rules {
			err = errors.Join(err, ip(append([]string{"rule", verb, "pref", faultsFirst, "lookup", badRoutes}, rule...)...))
		}
		return err
	}
	mend = func() {
		_ = change("del")
		time.Sleep(mostLate) // lets delayed packets arrive
		_ = device.Close()   // removes the device
	}
	err = errors.Join(acceptOwnPackets(badDevice), ip("link", "set", badDevice, "up"),
		ip("route", "add", "default", "dev", badDevice, "table", badRoutes))
	if err == nil {
		err = change("add")
	}
	if err != nil {
		mend()
	}
	return mend, err
}

// openDevice creates a TUN device whose packets this process reads and writes. Closing it removes the device.
func openDevice(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// acceptOwnPackets makes the kernel accept packets from a device that it routed there itself.
func acceptOwnPackets(device string) (err error) {
	for file, value := range map[string]string{"all/rp_filter": "0", device + "/rp_filter": "0", device + "/accept_local": "1"} {
		err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/"+file, []byte(value), 0))
	}
	return err
}
