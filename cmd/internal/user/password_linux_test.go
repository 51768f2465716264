package user

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func ioctl(t *testing.T, f *os.File, request uintptr, value unsafe.Pointer) {
	t.Helper()
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), request, uintptr(value)); errno != 0 {
		t.Fatalf("ioctl %x of %s: %v", request, f.Name(), errno)
	}
}

// openTerminal returns both ends of a pseudo-terminal: the user's and the program's.
func openTerminal(t *testing.T) (person, program *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip("no terminals here: ", err)
	}
	t.Cleanup(func() { _ = person.Close() })
	var number, locked uint32
	ioctl(t, person, syscall.TIOCGPTN, unsafe.Pointer(&number))
	ioctl(t, person, syscall.TIOCSPTLCK, unsafe.Pointer(&locked))
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no terminals here: ", err)
	}
	t.Cleanup(func() { _ = program.Close() })
	return person, program
}

// waitForEchoOff waits until the terminal does not show what is typed.
func waitForEchoOff(t *testing.T, program *os.File) {
	t.Helper()
	testkit.Wait(t, "a terminal without echo", func() bool {
		var modes syscall.Termios
		ioctl(t, program, syscall.TCGETS, unsafe.Pointer(&modes))
		return modes.Lflag&syscall.ECHO == 0
	})
}

func TestTypedPasswordIsNotShown(t *testing.T) {
	for name, test := range map[string]struct {
		first, second string
		err           error
	}{
		"twice the same": {"secret of anna", "secret of anna", nil},
		"a typo":         {"secret of anna", "secret of ana", errPasswordsDiffer},
	} {
		t.Run(name, func(t *testing.T) {
			person, program := openTerminal(t)
			prompts, prompt := io.Pipe()
			type answer struct {
				password string
				err      error
			}
			done := make(chan answer, 1)
			go func() {
				password, err := askPassword(t.Context(), "anna", cli.Stdio{In: program, Err: prompt})
				done <- answer{password, err}
			}()
			asked := bufio.NewReader(prompts)
			for _, typed := range []string{test.first, test.second} {
				if said, err := asked.ReadString(':'); err != nil {
					t.Fatal(said, err)
				}
				if _, err := asked.ReadString(' '); err != nil {
					t.Fatal(err)
				}
				waitForEchoOff(t, program)
				if _, err := io.WriteString(person, typed+"\n"); err != nil {
					t.Fatal(err)
				}
				if _, err := asked.ReadString('\n'); err != nil {
					t.Fatal(err)
				}
			}
			got := <-done
			if !errors.Is(got.err, test.err) || (got.err == nil && got.password != test.first) {
				t.Errorf("got %q, %v, want %q, %v", got.password, got.err, test.first, test.err)
			}
			if _, err := io.WriteString(program, "end\n"); err != nil { // any echo arrives before this
				t.Fatal(err)
			}
			shown, err := bufio.NewReader(person).ReadString('d')
			if err != nil || strings.Contains(shown, "secret") {
				t.Errorf("the terminal showed %q, %v", shown, err)
			}
		})
	}
}

func TestCtrlCAtPasswordPromptRestoresEcho(t *testing.T) {
	_, program := openTerminal(t)
	ctx, interrupt := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := askPassword(ctx, "anna", cli.Stdio{In: program, Err: io.Discard})
		done <- err
	}()
	waitForEchoOff(t, program)
	interrupt()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
	var modes syscall.Termios
	if ioctl(t, program, syscall.TCGETS, unsafe.Pointer(&modes)); modes.Lflag&syscall.ECHO == 0 {
		t.Error("the terminal does not show what is typed")
	}
}
