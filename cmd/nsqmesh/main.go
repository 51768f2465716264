// Command nsqmesh runs a node, which replaces nsqd, nsqlookupd and nsqadmin. Its subcommands are the
// tools that operate a mesh.
//
// This package owns the command line, the config file, the environment, the log's format and signals. Package server runs the
// node. The table in options.go describes each option once; flags, environment, config file, help, /config and
// docs/reference/options.md follow from it.
package main

import (
	"os"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func main() {
	std := cli.Stdio{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Environ: os.Environ()}
	os.Exit(cli.CheckOutput(std, func(std cli.Stdio) int {
		if status, ran := runAsDaemon(os.Args, std); ran {
			return status
		}
		return run(os.Args[1:], std)
	}))
}

func run(args []string, std cli.Stdio) int {
	if len(args) == 0 {
		return commandTable().Run(args, std)
	}
	if status, ran := runAsDaemon(args, std); ran { // a compose file with "command: /nsqd" runs "nsqmesh /nsqd"
		return status
	}
	if strings.TrimLeft(args[0], "-") == "version" {
		return cli.VersionCommand().Run(args[1:], std)
	}
	return commandTable().Run(args, std)
}
