//go:build integration

// Package chart checks the manifests that Helm renders from examples/kubernetes/chart. It needs no
// cluster.
package chart

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	chart     = "../../../examples/kubernetes/chart"
	manifests = "../../../examples/kubernetes/stolon.yaml"
	header    = "# Generated from the chart with its default values. Don't edit: see README.md.\n"
)

var update = flag.Bool("update", false, "write the generated files in examples/kubernetes")

// helm runs the Helm that "./test kubernetes" has built, or else the one in $PATH, and returns its output.
func helm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	program, err := exec.LookPath(filepath.Join("..", "..", "..", ".test", "kubernetes", "bin", "helm"))
	if err != nil {
		program, err = exec.LookPath("helm")
	}
	if err != nil {
		t.Fatalf("%v; install Helm, or run ./test kubernetes", err)
	}

	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+filepath.Join(t.TempDir(), "none"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// withValues appends --set for each of the space-separated assignments in values.
func withValues(values string, args ...string) []string {
	for value := range strings.FieldsSeq(values) {
		args = append(args, "--set", value)
	}
	return args
}

// wantGenerated checks the content of a generated file. With -update it first writes the file.
func wantGenerated(t *testing.T, file, want string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is outdated; run go test -tags integration ./tests/deployment/chart -update", file)
	}
}

func TestManifestsAreGeneratedFromTheChart(t *testing.T) {
	out, err := helm(t, "template", "stolon", chart)
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, out)
	}
	want := header + out
	wantGenerated(t, manifests, want)

	// A Secret would be committed or deleted with the release, and a namespace would defeat "kubectl apply -n".
	for _, forbidden := range []string{"kind: Secret\n", " namespace: "} {
		if strings.Contains(want, forbidden) {
			t.Errorf("the manifests contain %q", forbidden)
		}
	}
}

func TestValuesTakeEffect(t *testing.T) {
	for _, test := range []struct {
		name, values    string
		present, absent []string
	}{
		{
			name:    "defaults",
			present: []string{"kind: Job", "kind: PodDisruptionBudget", `"synchronousReplication": true`},
			absent:  []string{"kind: PodMonitor", "kind: CronJob", `"ssl"`, "stolon-role: "},
		},
		{
			name:    "existing Secret",
			values:  "auth.existingSecret=mine auth.superuserPasswordKey=su application.existingSecret=app",
			present: []string{`secretName: "mine"`, `key: "su"`},
			absent:  []string{"db-passwords", "[secrets]"},
		},
		{
			name:    "TLS",
			values:  "tls.secretName=cert tls.keeperSSLMode=verify-ca clusterSpec.pgParameters.work_mem=8MB",
			present: []string{`secretName: "cert"`, `"ssl": "on"`, `"work_mem": "8MB"`, "STKEEPER_PG_SSLROOTCERT"},
		},
		{
			name:    "the application's sslmode",
			values:  "tls.secretName=cert tls.keeperSSLMode=require",
			present: []string{"{name: APP_SSLMODE, value: require}"},
		},
		{
			name:    "PgBouncer's generated Secret",
			values:  "pgbouncer.enabled=true auth.existingSecret=mine application.enabled=false",
			present: []string{`{name: PGBOUNCER_SECRET_NAME, value: "db-pgbouncer"}`, `secretName: "db-pgbouncer"`},
		},
		{
			name:    "PgBouncer's existing Secret",
			values:  "pgbouncer.enabled=true pgbouncer.existingSecret=lookup",
			present: []string{`secretName: "lookup"`},
			absent:  []string{"db-pgbouncer"},
		},
		{
			name: "etcd",
			values: "store.backend=etcdv3 store.etcd.endpoints={https://a:2379,https://b:2379} auth.existingSecret=mine " +
				"store.etcd.caSecretName=ca store.etcd.clientSecretName=client store.etcd.authSecretName=user",
			present: []string{`"https://a:2379,https://b:2379"`, "STOLON_STORE_KEY", "projected:"},
			absent:  []string{"stolon-cluster-db", "AdmissionPolicy", "automountServiceAccountToken: true"},
		},
		{
			name: "optional objects",
			values: "networkPolicy.enabled=true networkPolicy.monitoring[0].podSelector.matchLabels.a=b " +
				"podMonitor.enabled=true",
			present: []string{"kind: NetworkPolicy", "a: b", "kind: PodMonitor"},
		},
		{
			name:   "ids assigned by the platform",
			values: "podSecurityContext.runAsUser=null podSecurityContext.runAsGroup=null podSecurityContext.fsGroup=null",
			absent: []string{"runAsUser", "fsGroup:"},
		},
		{
			name: "extraEnv replaces a variable of the chart",
			values: "keeper.extraEnv[0].name=STKEEPER_METRICS_LISTEN_ADDRESS keeper.extraEnv[0].value=:9 " +
				"keeper.extraEnv[1].name=STKEEPER_LOG_LEVEL keeper.extraEnv[1].value=debug " +
				"sentinel.extraEnv[0].name=STSENTINEL_METRICS_LISTEN_ADDRESS sentinel.extraEnv[0].value=:9 " +
				"proxy.extraEnv[0].name=STPROXY_METRICS_LISTEN_ADDRESS proxy.extraEnv[0].value=:9",
			present: []string{":9", "STKEEPER_LOG_LEVEL", "STKEEPER_DATA_DIR", "STPROXY_KUBE_RESOURCE_KIND"},
			absent:  []string{":8080"},
		},
		{name: "a size in Ki", values: "keeper.storage.size=5242880Ki", present: []string{`_keep_size": "2048MB"`}},
		{name: "a size in k", values: "keeper.storage.size=2621440k", present: []string{`_keep_size": "1000MB"`}},
		{name: "disabled", values: "enabled=false", absent: []string{"kind:"}},
		{name: "no cluster-wide objects", values: "store.protectConfigMap=false", absent: []string{"AdmissionPolicy"}},
		{
			name: "S3",
			values: "backup.enabled=true backup.s3.bucket=b backup.s3.endpoint=s3.test backup.secretName=keys " +
				"backup.options.process-max=4 backup.schedule.diff=",
			present: []string{`REPO1_TYPE, value: "s3"`, `PROCESS_MAX, value: "4"`, `{name: "keys"}`, "db-backup-full"},
			absent:  []string{"db-backup-diff", "claimName"},
		},
		{
			name:    "a restore without backups of its own",
			values:  "restore.stanza=db backup.existingClaim=c",
			present: []string{`"initMode": "pitr"`, `"archive_mode": "off"`},
			absent:  []string{"archive_command\":", "kind: CronJob"},
		},
		{
			name:    "PgBouncer with TLS",
			values:  "pgbouncer.enabled=true pgbouncer.settings.default_pool_size=7 tls.secretName=cert",
			present: []string{"--pause-hook", "default_pool_size = 7", "client_tls_sslmode = require"},
		},
		{
			name: "extension points",
			values: "keeper.sidecars[0].name=exporter proxy.initContainers[0].name=first sentinel.podLabels.team=a " +
				"proxy.extraVolumes[0].name=more sentinel.extraVolumeMounts[0].mountPath=/more " +
				"serviceAccount.annotations.iam=role proxy.service.loadBalancerSourceRanges={10.0.0.0/8} " +
				"keeper.walStorage.size=5Gi",
			present: []string{
				"name: exporter", "name: first", `"team": "a"`, "name: more", "mountPath: /more", "iam: role",
				`["10.0.0.0/8"]`, "STKEEPER_WAL_DIR", `"max_slot_wal_keep_size": "2048MB"`,
			},
		},
		{
			name: "metadata of Jobs",
			values: "jobs.podLabels.mesh=off jobs.podAnnotations.inject=never " +
				"backup.enabled=true backup.existingClaim=c",
			present: []string{
				"component: passwords\n        \"mesh\": \"off\"\n      annotations:\n        inject: never\n",
				"component: setup\n        \"mesh\": \"off\"\n      annotations:\n        inject: never\n",
				"component: backup\n            \"mesh\": \"off\"\n          annotations:\n            inject: never\n",
			},
		},
		{
			name:    "alerts without backups",
			values:  "podMonitor.enabled=true prometheusRule.enabled=true prometheusRule.labels.release=prometheus",
			present: []string{"kind: PrometheusRule", "release: prometheus", "StolonNoMaster"},
			absent:  []string{"StolonBackupOverdue"},
		},
		// A rule without names would apply to all pods.
		{name: "no keepers", values: "keeper.replicas=0", absent: []string{"[pods]"}},
		{
			name:   "one keeper",
			values: "keeper.replicas=1 clusterSpec.synchronousReplication=false",
			absent: []string{`"synchronousReplication": true`},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			if out, err := helm(t, withValues(test.values, "lint", "--strict", chart)...); err != nil {
				t.Errorf("helm lint: %v\n%s", err, out)
			}

			out, err := helm(t, withValues(test.values, "template", "db", chart)...)
			if err != nil {
				t.Fatalf("helm template: %v\n%s", err, out)
			}
			for _, text := range test.present {
				if !strings.Contains(out, text) {
					t.Errorf("the objects lack %q", text)
				}
			}
			for _, text := range test.absent {
				if strings.Contains(out, text) {
					t.Errorf("the objects contain %q", text)
				}
			}
		})
	}
}

func TestClientsVerifyPostgreSQLAsKeepersDo(t *testing.T) {
	const values = "tls.secretName=cert tls.keeperSSLMode=verify-ca pgbouncer.enabled=true " +
		"backup.enabled=true backup.existingClaim=c"
	required := []string{
		"{name: PGSSLMODE, value: verify-ca}", "{name: PGSSLROOTCERT, value: /etc/stolon/tls/ca.crt}",
		"mountPath: /etc/stolon/tls", `secretName: "cert"`,
	}
	for template, alsoRequired := range map[string]string{
		"setup.yaml":  "items: [{key: ca.crt, path: ca.crt}]",
		"backup.yaml": "items: [{key: ca.crt, path: ca.crt}]",
		"proxy.yaml":  `secretName: "db-pgbouncer"`,
	} {
		out, err := helm(t, withValues(values, "template", "db", chart, "--show-only", "templates/"+template)...)
		if err != nil {
			t.Fatalf("helm template: %v\n%s", err, out)
		}
		for _, text := range append(required, alsoRequired) {
			if !strings.Contains(out, text) {
				t.Errorf("%s lacks %q", template, text)
			}
		}
		if template == "proxy.yaml" && strings.Contains(out, "db-passwords") {
			t.Error("the proxies' pods have the keepers' passwords")
		}
	}
}

func TestBadValuesAreRefusedByName(t *testing.T) {
	for values, field := range map[string]string{
		"keeper.replica=3":          "replica",
		"keeper.replicas=1":         "keeper.replicas",
		"keeper.storage.size=10GB":  "size",
		"store.backend=consul":      "backend",
		"store.backend=etcdv3":      "endpoints",
		"tls.keeperSSLMode=require": "secretName",
		"clusterName=Prod_1":        "clusterName",

		"clusterSpec.pgParameters.max_connections=200":                 "max_connections",
		"clusterSpec.initMode=existing":                                "initMode",
		"clusterSpec.minSynchronousStandbys=3":                         "keeper.replicas",
		"application.user=postgres":                                    "application.user",
		"keeper.podLabels.component=db":                                "keeper.podLabels",
		"jobs.podLabels.component=stolon-proxy":                        "jobs.podLabels",
		"prometheusRule.enabled=true":                                  "podMonitor.enabled",
		"initialClusterSpec.initMode=new":                              "initialClusterSpec",
		"backup.enabled=true":                                          "backup.existingClaim",
		"restore.stanza=old backup.s3.bucket=b":                        "backup.s3.endpoint",
		"restore.targetTime=yesterday":                                 "targetTime",
		"restore.stanza=db backup.enabled=true backup.existingClaim=c": "backup.stanza",
		"auth.replicationUser=postgres":                                "auth.replicationUser",
	} {
		out, err := helm(t, withValues(values, "template", "db", chart)...)
		if err == nil {
			t.Errorf("%s is accepted", values)
		} else if !strings.Contains(out, field) {
			t.Errorf("%s: the error doesn't name %s: %s", values, field, out)
		}
	}
}
