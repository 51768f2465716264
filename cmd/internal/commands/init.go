package commands

import (
	"context"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/secretsdir"
)

const initManual = `nsqmesh init creates the secrets of a mesh, in one folder for all its nodes.

usage: nsqmesh init DIR

    nsqmesh init /etc/nsqmesh
        once, on one host; it overwrites nothing

    rsync -a /etc/nsqmesh/ mq2:/etc/nsqmesh/
        to each other host; the files must belong to the user that runs the node

    nsqmesh serve --secrets-dir=/etc/nsqmesh --gossip-seed=mq1 --gossip-seed=mq2
        the node requires TLS and a login, and admits only nodes with the folder

gossip.keys admits nodes. users holds the first admin, whose token is in
root.token. With ca.key each node signs and renews its own certificate. Clients
need a token and ca.pem, which is the only file that is no secret.
`

// Init returns nsqmesh init.
func Init() cli.Command {
	return cli.ToolCommand("init", "create the secrets of a mesh", initManual, func(*cli.Flags) cli.Run { return runInit })
}

func runInit(_ context.Context, words []string, std cli.Stdio) error {
	dir := words[0]
	if dir == "" { // a script's variable is not set
		return cli.WrongUsage("the name of the folder is empty")
	}
	return cli.Done(std, secretsdir.Create(dir), "created %s in %s\ncopy the folder to each host, and start the nodes with --secrets-dir",
		strings.Join(secretsdir.Names, ", "), dir)
}
