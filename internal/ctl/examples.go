package ctl

import (
	"strings"

	"github.com/spf13/cobra"
)

// examples has the examples in the help of each command, by the command's path after "stolonctl".
// A test fails if one is missing.
var examples = map[string]string{
	"": `export STOLONCTL_CLUSTER_NAME=prod STOLONCTL_STORE_BACKEND=etcdv3 STOLONCTL_STORE_ENDPOINTS=http://10.0.0.9:2379
stolonctl status`,
	"status": `stolonctl status
stolonctl status --watch
stolonctl status --format json-v2 | jq -r .condition`,
	"spec": `stolonctl spec
stolonctl spec --defaults
stolonctl spec --explain failInterval`,
	"update": `stolonctl update --patch '{"failInterval": "10s"}'
stolonctl update --patch --dry-run '{"pgParameters": {"max_connections": "300"}}'
stolonctl update --file spec.json`,
	"edit": `stolonctl edit
EDITOR="code --wait" stolonctl edit --dry-run`,
	"init": `stolonctl init '{"initMode": "new"}'
stolonctl init --yes --file spec.json`,
	"promote": `stolonctl promote`,
	"failkeeper": `stolonctl failkeeper --dry-run keeper1
stolonctl failkeeper keeper1`,
	"removekeeper": `stolonctl removekeeper keeper1
stolonctl removekeeper --stop keeper1`,
	"pause": "stolonctl pause --for 2h",
	"restart": `stolonctl restart --all --dry-run
stolonctl restart --pending
stolonctl restart keeper1`,
	"reinit": `stolonctl reinit keeper1
stolonctl reinit --last-standby keeper1`,
	"drill": `export PGPASSFILE=~/.pgpass
stolonctl drill --connect "host=db.example port=5432 user=app dbname=app"
stolonctl drill --kill --connect "host=db.example port=5432 user=app dbname=app"`,
	"reload": `stolonctl reload --all
stolonctl reload keeper1`,
	"resume": "stolonctl resume",
	"switchover": `stolonctl switchover
stolonctl switchover --dry-run
stolonctl switchover --to keeper1 --yes
stolonctl switchover --at 03:00`,
	"history": `stolonctl history
stolonctl history --explain 1
stolonctl history --export 1
stolonctl history --last 0 --format json`,
	"doctor": `stolonctl doctor
stolonctl doctor --format json | jq -r '.findings[] | select(.severity == "critical") | .text'`,
	"report": `stolonctl report
stolonctl report --output - | tar -tz`,
	"clusterdata": `stolonctl clusterdata read >backup.json`,
	"clusterdata read": `stolonctl clusterdata read >backup.json
stolonctl clusterdata read --pretty`,
	"clusterdata write": `stolonctl clusterdata write --file backup.json`,
	"register":          `stolonctl register --register-backend consul --register-endpoints http://127.0.0.1:8500`,
	"version":           `stolonctl version`,
	"completion": `source <(stolonctl completion bash)
stolonctl completion zsh >"${fpath[1]}/_stolonctl"
stolonctl completion fish >~/.config/fish/completions/stolonctl.fish`,
}

// addExamples sets the examples of a command and its subcommands.
func addExamples(cmd *cobra.Command) {
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	if text := examples[path]; text != "" {
		cmd.Example = "  " + strings.ReplaceAll(text, "\n", "\n  ")
	}
	for _, c := range cmd.Commands() {
		addExamples(c)
	}
}
