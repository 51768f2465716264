// Command nsqmesh is an nsqd and an nsqlookupd in one process, with the tools around them.
//
// This package owns the command line, the config file, the environment, the log's format and signals. Package server runs the
// node. The table in options.go describes each option once; flags, environment, config file, help, /config and
// docs/configuration.md follow from it.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/bench"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/keyring"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/tools"
	"github.com/nsqmesh/nsqmesh/cmd/user"
)

// commands returns all commands, in the order of the help. Add new ones here.
func commands() []cli.Command {
	return []cli.Command{
		{Name: "serve", Summary: "run a node", Run: runServe, Flags: func() *flag.FlagSet { return defaults().flags() }},
		tools.Pub(),
		tools.Tail(),
		tools.Peek(),
		tools.Find(),
		tools.DeadLetters(),
		tools.Replay(),
		tools.ToFile(),
		tools.ToHTTP(),
		tools.Mirror(),
		tools.Stat(),
		lagCommand(),
		tools.Topics(),
		tools.Topic(),
		tools.Channels(),
		tools.Channel(),
		tools.Consumers(),
		tools.Nodes(),
		tools.Risk(),
		tools.Disk(),
		tools.MeshWith(server.DiscardMesh),
		tools.Policy(),
		tools.Events(),
		tools.Health(),
		raftCommand(),
		journalCommand(),
		tools.Drain(),
		tools.Backup(),
		tools.Restore(),
		preStopCommand(),
		bench.Command(),
		keyring.Command(),
		user.Command(),
		configCommand(),
		completionCommand(),
		cli.VersionCommand(),
	}
}

func main() {
	std := cli.Stdio{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Environ: os.Environ()}
	os.Exit(cli.CheckOutput(std, func(std cli.Stdio) int {
		if isNsqd(os.Args[0]) {
			return serve(parseNsqd, os.Args[1:], std)
		}
		return run(os.Args[1:], std)
	}))
}

func run(args []string, std cli.Stdio) int {
	if len(args) == 0 {
		printCommands(std.Err)
		return cli.ExitUsage
	}
	if isNsqd(args[0]) { // "command: /nsqd" of a compose file, behind the image's entry point
		return serve(parseNsqd, args[1:], std)
	}
	switch strings.TrimLeft(args[0], "-") {
	case "help", "h":
		return runHelp(args[1:], std)
	case "version":
		return cli.VersionCommand().Run(nil, std)
	}
	for _, c := range commands() {
		if c.Name == args[0] {
			return c.Run(args[1:], std)
		}
	}
	return unknownCommand(args[0], std.Err)
}

// runHelp treats "help serve" as "serve -h".
func runHelp(args []string, std cli.Stdio) int {
	if len(args) > 0 && args[0] != "help" && !strings.HasPrefix(args[0], "-") {
		return run([]string{args[0], "-h"}, std)
	}
	printCommands(std.Out)
	return cli.ExitOK
}

func unknownCommand(word string, w io.Writer) int {
	if strings.HasPrefix(word, "-") {
		fmt.Fprintf(w, "nsqmesh: the command is missing (did you mean nsqmesh serve %s ...?)\n", word)
		return cli.ExitUsage
	}
	var names []string
	for _, c := range commands() {
		names = append(names, c.Name)
	}
	near, found := commandSuggestions[strings.ReplaceAll(word, "_", "-")]
	if !found {
		near, found = cli.Nearest(word, names)
	}
	fmt.Fprintf(w, "nsqmesh: unknown command %q", word)
	if found {
		fmt.Fprintf(w, " (did you mean %s?)", near)
	}
	fmt.Fprintln(w, "\nRun nsqmesh help for the list.")
	return cli.ExitUsage
}

// commandSuggestions maps likely guesses and the names of stock NSQ programs to the command to suggest.
var commandSuggestions = map[string]string{
	"start": "serve", "run": "serve", "server": "serve", "daemon": "serve", "join": "serve --gossip-seed=HOST",
	"nsqlookupd": "serve", "nsqadmin": "serve",
	"publish": "pub", "produce": "pub", "send": "pub", "to-nsq": "pub",
	"consume": "tail", "subscribe": "tail", "sub": "tail", "read": "tail", "nsq-tail": "tail",
	"nsq-to-file": "to-file", "nsq-to-http": "to-http", "nsq-to-nsq": "mirror", "nsq-stat": "stat",
	"create": "topic create", "delete": "topic delete", "empty": "channel empty", "pause": "channel pause", "unpause": "channel unpause",
	"list": "topics", "ls": "topics", "status": "mesh", "members": "mesh", "cluster": "mesh", "peers": "mesh", "forget": "mesh forget",
	"search": "find", "grep": "find", "get": "find TOPIC --id=ID", "view": "peek", "browse": "peek", "messages": "peek",
	"dlq": "dead-letters", "dlx": "dead-letters", "dead": "dead-letters", "dead-letter": "dead-letters", "deadletters": "dead-letters",
	"redrive": "dead-letters send-back", "requeue": "dead-letters send-back", "retry": "dead-letters send-back", "send-back": "dead-letters send-back",
	"clients": "consumers", "connections": "consumers", "subscribers": "consumers", "audit": "events", "log": "events", "history": "events",
	"info": "topic info", "describe": "topic info", "du": "disk", "df": "disk", "storage": "disk", "usage": "disk",
	"users": "user", "keys": "keyring", "benchmark": "bench", "ready": "health", "ping": "health",
}

func printCommands(w io.Writer) {
	fmt.Fprint(w, `nsqmesh is an nsqd and an nsqlookupd in one program, whose nodes find each other.

    nsqmesh serve                                    one node, data in the current directory
    nsqmesh serve --data-path=/var/lib/nsq \
        --gossip-seed=10.0.0.7:4155                  join the mesh of 10.0.0.7
    nsqmesh serve --config=nsqd.cfg                  replace an nsqd, with its config file

    echo hello | nsqmesh pub test                    publish to any node
    nsqmesh tail test                                print messages as they arrive
    nsqmesh stat                                     show live rates and depths
    nsqmesh mesh                                     show the status of the nodes

Commands:

`)
	for _, c := range commands() {
		fmt.Fprintf(w, "    %-12s  %s\n", c.Name, c.Summary)
	}
	fmt.Fprint(w, "\nnsqmesh help COMMAND, or nsqmesh COMMAND -h, shows the help for a command.\n")
}
