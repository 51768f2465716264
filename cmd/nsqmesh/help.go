package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// reportServeError reports why a node failed to start or stopped, and returns the exit status.
func reportServeError(std cli.Stdio, err error) int {
	if errors.Is(err, flag.ErrHelp) {
		printServeHelp(std.Out)
		return cli.ExitOK
	}
	return reportExit(std, "nsqd", "nsqmesh serve", err)
}

// reportExit prints why a daemon has ended, and returns the exit status. daemon is the stock name for the log prefix.
func reportExit(std cli.Stdio, daemon, command string, err error) int {
	var usage cli.UsageError
	switch {
	case err == nil:
		return cli.ExitOK
	case errors.Is(err, errVersion):
		fmt.Fprintln(std.Out, cli.VersionLine())
		return cli.ExitOK
	case errors.As(err, &usage):
		fmt.Fprintf(std.Err, "%v\nusage: %s [options] (%[2]s -h lists them)\n", err, command)
		return cli.ExitUsage
	}
	// Always in this format, regardless of the log options: scripts written for nsqd look for it.
	fmt.Fprintln(std.Err, lineHead("["+daemon+"] ", time.Now(), LogFatal.slogLevel())+oneLine(err.Error()))
	return cli.ExitFault
}

func printServeHelp(w io.Writer) {
	fmt.Fprint(w, `nsqmesh serve runs a node until it gets SIGINT or SIGTERM.

usage: nsqmesh serve [options]

    nsqmesh serve --data-path=/var/lib/nsq
        a mesh of one for this host: clients on 4150 and 4151, lookups on 4160
        and 4161

    nsqmesh serve --data-path=/var/lib/nsq --gossip-seed=10.0.0.7 \
        --trusted-network=10.0.0.0/24
        join the mesh of this node, which may start later; repeat for more.
        Everybody in that network may use the node without a login

    nsqmesh serve --broadcast-address=mq1.example.com \
        --gossip-advertise=10.0.0.8 --trusted-network=10.0.0.0/24
        behind NAT or in a container: what clients dial and what other nodes
        dial

    nsqmesh serve --config=/etc/nsq/nsqd.cfg
        with the config file of a stock nsqd (nsqmesh config check tests one)

Options have one dash or two. Each can also be set in the config file
(--max-msg-size is max_msg_size) and in the environment (NSQMESH_MAX_MSG_SIZE).
The command line wins, then the environment, then the file. Times need a unit
(500ms, 90s, 1h). An empty address turns a listener off, port 0 takes a free
port.
`)
	for _, s := range defaults().sections() {
		fmt.Fprintf(w, "\n%s:\n", s.title)
		printOptions(w, s.options)
	}
}

func printOptions(w io.Writer, options []option) {
	for _, o := range options {
		note := cli.DefaultNote(o.value().String(), o.placeholder())
		if o.defaultText != "" {
			note = " (default: " + o.defaultText + ")"
		}
		cli.PrintOption(w, o.name, o.placeholder(), o.help+note)
	}
}

// printDocs writes docs/reference/options.md; a test compares the two.
func printDocs(w io.Writer) {
	fmt.Fprint(w, docsIntro)
	code := func(s string) string { return "`" + s + "`" }
	for _, s := range defaults().sections() {
		fmt.Fprintf(w, "\n## %s\n\n| flag | config key | value | default | meaning |\n|---|---|---|---|---|\n", s.title)
		for _, o := range s.options {
			key, byDefault, meaning := code(o.configKey()), code(o.value().String()), o.help
			if o.flagOnly {
				key = ""
			}
			if byDefault == "``" {
				byDefault = "empty"
			}
			if o.nsqmeshOnly {
				meaning += " *nsqmesh*"
			}
			fmt.Fprintf(w, "| `--%s` | %s | %s | %s | %s |\n", o.name, key,
				escapeCell(cmp.Or(o.placeholder(), "on/off")), cmp.Or(o.defaultText, byDefault), escapeCell(meaning))
		}
	}
}

const docsIntro = `# Configuration

<!-- Written by "make docs". Change the table in cmd/nsqmesh/options.go, then run it again. -->

` + "`nsqmesh serve`" + ` takes every option of stock nsqd by its stock name, with the stock meaning and default, and those of
nsqlookupd that do not clash. Rows marked *nsqmesh* have no counterpart there.

| source | how | precedence |
|---|---|---|
| command line | ` + "`--max-msg-size=1000`, `-max-msg-size 1000`" + ` | wins over all others |
| environment | ` + "`NSQMESH_MAX_MSG_SIZE=1000`" + `, lists with commas | wins over the file |
| config file | ` + "`max_msg_size = 1000`" + ` in the TOML file that ` + "`--config` or `NSQMESH_CONFIG`" + ` names | wins over defaults |

* On/off options stand alone (` + "`--snappy`) or take their value with an equals sign (`--snappy=false`" + `).
* [Values](values.md) may be typed as ` + "`7d`, `10MB`, `100k` or `off`" + `, and names with hyphens or underscores.
* Times need a unit (` + "`500ms`, `90s`, `1h30m`" + `); in the file a bare number is milliseconds, as for stock nsqd.
* Lists: repeat the flag; in the file an array, or one string with commas.
* An empty address turns a listener off. Port 0 takes a free port; the bound addresses are in the log.
* A key of the file that resembles a known one is refused as a typo; all errors of the file are reported together.
  Any other unknown key causes a warning and has no effect. ` + "`nsqmesh config check FILE`" + ` refuses both, but not the keys of earlier nsqds.
* Where a value makes stock nsqd panic or misread it (an integer for an on/off option, a zero ` + "`sync-timeout`" + `), it is
  refused with a clear error.
* ` + "`GET /config/KEY`" + ` shows a value; ` + "`PUT`" + ` changes ` + "`log_level` and `nsqlookupd_tcp_addresses`" + ` until the next start.

Versions: clients, nsqadmin and ` + "`/info`" + ` see the version of nsqd that this program is compatible with (` + cli.StockVersion + `);
` + "`nsqmesh version`" + ` and the log name its own.
`

func escapeCell(s string) string { return strings.ReplaceAll(s, "|", `\|`) }
