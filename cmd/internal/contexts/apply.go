package contexts

import (
	"context"
	"fmt"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
)

const contextVariable = cli.EnvPrefix + "CONTEXT"

// With any of these a command goes somewhere else, so it gets nothing from a context.
var (
	addressOptions   = []string{address, "lookupd-http-address", "nsqd-http-address", "nsqd-tcp-address"}
	addressVariables = []string{cli.EnvPrefix + "ADDRESS", cli.EnvPrefix + "LOOKUPD"}
)

// With adds --context to a tool that calls a mesh, and fills in the options that the command line leaves out.
func With(tool cli.Tool) cli.Tool {
	return func(f *cli.Flags) cli.Run {
		run := tool(f)
		if f.Lookup(address) == nil || f.Lookup("http-client-request-timeout") == nil {
			return run
		}
		var name string
		f.Add(&cli.Once{Text: &name}, "context", "saved `context` to use (default $"+contextVariable+" or the current one)")
		return func(ctx context.Context, words []string, std cli.Stdio) error {
			saved, err := choose(f, name, std.Environ)
			if err != nil {
				return err
			}
			if err := saved.fill(f); err != nil {
				return err
			}
			return run(ctx, words, std)
		}
	}
}

// choose returns the context for a command, or nil. Options come before variables, and those before the current context.
func choose(f *cli.Flags, name string, environ []string) (options, error) {
	for _, option := range addressOptions {
		switch {
		case f.Given(option) && f.Given("context"):
			return nil, cli.WrongUsage("use --context or --%s, not both", option)
		case f.Given(option):
			return nil, nil
		}
	}
	if f.Given("context") {
		return openStore(environ).load(name)
	}
	name, err := inEffect(environ)
	if name == "" || err != nil {
		return nil, err
	}
	return openStore(environ).load(name)
}

// inEffect returns the name of the context for commands without options, or nothing.
func inEffect(environ []string) (string, error) {
	name, variable := cli.LookupVariable(environ, contextVariable), firstSet(environ, addressVariables...)
	switch {
	case name != "" && variable != "":
		return "", cli.WrongUsage("set $%s or $%s, not both", contextVariable, variable)
	case name != "" || variable != "":
		return name, nil
	}
	return openStore(environ).current()
}

func firstSet(environ []string, variables ...string) string {
	for _, name := range variables {
		if cli.LookupVariable(environ, name) != "" {
			return name
		}
	}
	return ""
}

// fill sets the options that were not given. They still do not count as given, so a tool can keep them from other servers.
func (o options) fill(f *cli.Flags) error {
	ownToken := f.Given("token") && cli.TakesValue(f.Lookup("token"))
	for name, value := range o {
		option := f.Lookup(name)
		if option == nil || f.Given(name) || name == tokenFile && ownToken {
			continue
		}
		if err := option.Value.Set(value); err != nil {
			return fmt.Errorf("%s of the context: %w", name, err)
		}
	}
	return nil
}
