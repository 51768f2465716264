package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// shellStartTime is how long a shell may need to start the first program of its command.
const shellStartTime = time.Second

// pipeTo runs a shell command and calls write with its standard input. It fails if either of them fails. Unless write says
// to go on, the programs that read the input are the command's last step: a later one may replace or delete a better backup.
func pipeTo(ctx context.Context, command string, std cli.Stdio, write func(io.Writer) (goOn bool, _ error)) error {
	cmd := shellCommand(ctx, command)
	cmd.Stdout, cmd.Stderr = std.Err, std.Err // the standard output is for the result
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start the command of --pipe: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = in.Close() })() // a child of the shell may block the pipe
	started := time.Now()
	goOn, writeErr := write(in)
	if writeErr != nil {
		_ = cmd.Process.Kill() // so that a later step, such as a rename, does not take the part for the whole
	} else if !goOn {
		time.Sleep(shellStartTime - time.Since(started))
		endAfterStep(cmd)
	}
	_ = in.Close()
	err = cmd.Wait()
	if err != nil && (writeErr == nil || cmd.ProcessState.Exited()) { // being killed above is no failure of the command
		return errors.Join(fmt.Errorf("the command of --pipe has failed: %w", err), writeErr)
	}
	return writeErr
}

// openBackup opens a backup so that it can be read several times. Input from a pipe is copied to a temporary file.
func openBackup(ctx context.Context, name string, std cli.Stdio) (io.ReadSeekCloser, error) {
	if name == standardStream {
		if cli.IsTerminal(std.In) {
			return nil, cli.WrongUsage("a backup is not text: name a file, or redirect the input")
		}
		return spoolToTempFile(ctx, std.In, std)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() {
		return f, nil
	}
	defer f.Close()
	if err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return nil, cmp.Or(err, cli.WrongUsage("%s is not a regular file or a pipe", name))
	}
	return spoolToTempFile(ctx, f, std)
}

func spoolToTempFile(ctx context.Context, in io.Reader, std cli.Stdio) (io.ReadSeekCloser, error) {
	const failure = "copy the backup to a temporary file, whose directory TMPDIR sets: %w"
	f, err := os.CreateTemp("", "nsqmesh-restore-")
	if err != nil {
		return nil, fmt.Errorf(failure, err)
	}
	_ = os.Remove(f.Name()) // so that not even a kill leaves bodies behind
	counted := &countingReader{in: in}
	defer cli.NewConsole(std).Follow(func() string { return "receiving: " + cli.ByteSize(counted.bytes.Load()) })()
	_, err = cli.Interruptibly(ctx, func() (int64, error) { return io.Copy(f, counted) })
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf(failure, err), temporaryFile{f}.Close())
	}
	return temporaryFile{f}, nil
}

// temporaryFile is removed when it is closed, because Windows cannot remove an open file.
type temporaryFile struct{ *os.File }

// Close also removes the file, because Windows cannot do that while it is open.
func (f temporaryFile) Close() error {
	err := f.File.Close()
	_ = os.Remove(f.Name())
	return err
}
