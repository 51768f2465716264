package contexts

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

const contextVariable = cli.EnvPrefix + "CONTEXT"

// The ways to name an address. It may belong to another mesh than that of the context in use.
var (
	meshOptions      = []string{address, "lookupd-http-address"}
	nodeOptions      = []string{"nsqd-http-address", "nsqd-tcp-address"}
	addressVariables = []string{cli.EnvPrefix + "ADDRESS", cli.EnvPrefix + "LOOKUPD"}
)

// With adds --context to a tool that calls a mesh, which it recognizes by its flags. A context is a saved address with
// its login and TLS options, and fills in those that the command line leaves out.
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
			if saved[address] != "" {
				current, _ := inEffect(std.Environ) // choose has reported its error, if that matters
				std.Target = fmt.Sprintf("the context %s (%s)", cmp.Or(name, current), saved[address])
			}
			return run(ctx, words, std)
		}
	}
}

// choose returns the saved options that apply to a command. Flags win over variables, and those over the current context.
func choose(f *cli.Flags, name string, environ []string) (options, error) {
	meshOption := slices.IndexFunc(meshOptions, f.Given)
	switch {
	case f.Given("context") && meshOption >= 0:
		return nil, cli.WrongUsage("use --context or --%s, not both", meshOptions[meshOption])
	case f.Given("context"):
		return openStore(environ).load(name)
	case meshOption >= 0, slices.ContainsFunc(nodeOptions, f.Given):
		return onlyRootCA(environ), nil
	}
	name, err := inEffect(environ)
	switch {
	case err != nil:
		return nil, err
	case name == "":
		return onlyRootCA(environ), nil
	}
	return openStore(environ).load(name)
}

// onlyRootCA returns the saved options for a command that names its own address: only the current context's CA
// file, because its login must not go elsewhere. An unreadable context is ignored, as the command may not need it.
func onlyRootCA(environ []string) options {
	contexts := openStore(environ)
	current, _ := contexts.current()
	saved, _ := contexts.load(cmp.Or(cli.LookupVariable(environ, contextVariable), current))
	return options{rootCA: saved[rootCA]}
}

// inEffect returns the saved context that applies unless flags say otherwise: the one that the environment names, or
// else the current one. It returns "" if the environment gives an address instead.
func inEffect(environ []string) (string, error) {
	name, addressVariable := cli.LookupVariable(environ, contextVariable), firstSet(environ, addressVariables...)
	switch {
	case name != "" && addressVariable != "":
		return "", cli.WrongUsage("set $%s or $%s, not both", contextVariable, addressVariable)
	case name != "" || addressVariable != "":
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

// fill sets the flags that the command line left out. Flags.Given stays false for them, so tools can tell the two apart.
func (o options) fill(f *cli.Flags) error {
	ownToken := f.Given("token") && cli.TakesValue(f.Lookup("token")) // in "nsqmesh user", --token is a switch
	for name, value := range o {
		option := f.Lookup(name)
		replacedByToken := name == tokenFile && ownToken
		if option == nil || f.Given(name) || replacedByToken {
			continue
		}
		if err := option.Value.Set(value); err != nil {
			return fmt.Errorf("%s of the context: %w", name, err)
		}
	}
	return nil
}
