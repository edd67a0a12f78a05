//go:build integration

package kubernetes

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stolon/internal/mono"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/kubecluster"
)

// testRollingUpdate checks that no working keeper is deleted together with another one.
func testRollingUpdate(t *testing.T, c *kubecluster.Cluster) {
	d := c.Install(t, "rollout")
	w := d.StartWriter(0)

	// The first pod to be replaced gets the master, so that both standbys have the old revision when it stops.
	moveMaster(t, d, 2)
	wantDelayed := delayShutdown(t, d, 10*time.Second) // longer than the readiness probe tolerates
	wantOneAtATime(t, d, "", func() { survive(t, d, w, "rollout") })
	wantDelayed()
	if got := d.Master().Metadata.Name; got != "stolon-keeper-2" {
		t.Errorf("the master is %s, want it moved to the pod that was updated first:\n%s", got, stolonctl(t, d, "history"))
	}

	moveMaster(t, d, 0)
	master := d.Master()
	wantOneAtATime(t, d, master.Metadata.Name, func() {
		d.Kubectl("rollout", "restart", "statefulset/stolon-keeper")
		c.KillContainer(t, master)
		d.Kubectl("rollout", "status", "statefulset/stolon-keeper", "--timeout", timeout.String())
	})
	d.AwaitHealthy()
	wantAllRows(t, d, w, "a crash of the master during a rolling update")

	// The leader is evicted too, and gets its SIGTERM during this shutdown.
	leader := leadingSentinel(t, d)
	moveMaster(t, d, keeperOn(t, d, leader.Spec.NodeName))
	leaderLog := make(chan string, 1)
	go func() {
		log, err := kubecluster.Try("", "kubectl", "--namespace", d.Namespace, "logs", "--follow", leader.Metadata.Name)
		leaderLog <- fmt.Sprint(log, err)
	}()
	wantDelayed = delayShutdown(t, d, 10*time.Second)
	survive(t, d, w, "drain")
	wantDelayed()
	if log := <-leaderLog; !strings.Contains(log, "completing the operation before stopping") {
		t.Errorf("the leader was not stopped during the switchover:\n%s", log)
	}
	history := stolonctl(t, d, "history")
	last := history[max(0, strings.LastIndex(history, "switchover started")):]
	if !strings.Contains(last, "switchover done") {
		t.Errorf("the drain with a slow shutdown has not completed its switchover:\n%s", history)
	}
}

func stolonctl(t *testing.T, d *kubecluster.Database, args ...string) string {
	t.Helper()
	out, err := d.Stolonctl(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func moveMaster(t *testing.T, d *kubecluster.Database, ordinal int) {
	t.Helper()
	if d.Master().Metadata.Name != fmt.Sprint("stolon-keeper-", ordinal) {
		stolonctl(t, d, "switchover", "--yes", "--to", fmt.Sprint("keeper", ordinal))
		d.AwaitHealthy()
	}
}

// leadingSentinel returns the pod of the leader.
func leadingSentinel(t *testing.T, d *kubecluster.Database) kubecluster.Pod {
	t.Helper()
	for _, p := range d.Pods() {
		if p.Metadata.Labels["component"] != "stolon-sentinel" {
			continue
		}
		log := d.Kubectl("logs", p.Metadata.Name)
		if strings.LastIndex(log, "sentinel leadership acquired") > strings.LastIndex(log, "sentinel leadership lost") {
			return p
		}
	}
	t.Fatal("no sentinel leads")
	return kubecluster.Pod{}
}

// keeperOn returns the ordinal of the keeper on a node.
func keeperOn(t *testing.T, d *kubecluster.Database, node string) (ordinal int) {
	t.Helper()
	for _, p := range d.Pods() {
		if _, err := fmt.Sscanf(p.Metadata.Name, "stolon-keeper-%d", &ordinal); err == nil && p.Spec.NodeName == node {
			return ordinal
		}
	}
	t.Fatalf("no keeper runs on %s", node)
	return 0
}

// delayShutdown prolongs the master's next shutdown, by suspending a process that it waits for. The result checks that
// this has happened.
func delayShutdown(t *testing.T, d *kubecluster.Database, delay time.Duration) (check func()) {
	const script = `kill -STOP $0
		(until grep -q ^stopping postgres/postmaster.pid; do sleep 0.2; done
		sleep $1; touch delayed; kill -CONT $0) &>/dev/null &`
	pod := d.Master().Metadata.Name
	pid := d.Service.Query("select pid from pg_stat_activity where backend_type = 'logical replication launcher'")
	d.Kubectl("exec", pod, "--", "bash", "-c", "cd /stolon-data; "+script, pid, fmt.Sprint(delay.Seconds()))
	return func() {
		t.Helper()
		d.Kubectl("exec", pod, "--", "rm", "/stolon-data/delayed")
	}
}

// wantOneAtATime fails the test if two keepers are missing or unready at once. The pod named failed doesn't count.
func wantOneAtATime(t *testing.T, d *kubecluster.Database, failed string, during func()) {
	var observer sync.WaitGroup
	defer observer.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	observer.Go(func() {
		for mono.Sleep(ctx, 500*time.Millisecond) {
			pods, err := d.Cluster.Pods(d.Namespace)
			down := []string{"stolon-keeper-0", "stolon-keeper-1", "stolon-keeper-2"}
			down = slices.DeleteFunc(down, func(name string) bool {
				isReady := func(p kubecluster.Pod) bool { return p.Metadata.Name == name && p.Ready() }
				return name == failed || slices.ContainsFunc(pods, isReady)
			})
			if len(down) > 1 {
				t.Errorf("unavailable at once: %v (error: %v)", down, err)
				return
			}
		}
	})
	during()
}

// testDeletedObjects deletes a standby's claim, and then the ConfigMap with the cluster's state.
func testDeletedObjects(t *testing.T, c *kubecluster.Cluster) {
	d := c.Install(t, "deleted")
	wantSafeDefaults(t, d)
	w := d.StartWriter(0)

	standby := d.Kubectl("get", "pods", "--selector=stolon-role=standby", "--output=jsonpath={.items[0].metadata.name}")
	d.Kubectl("delete", "pvc/data-"+standby, "pod/"+standby)
	d.AwaitHealthy()

	const store = "configmap/stolon-cluster-stolon"
	if _, err := kubecluster.Try("", "kubectl", "--namespace", d.Namespace, "delete", store); err == nil {
		t.Fatal("the ConfigMap is not protected")
	}
	recoverFromDeletedStore(t, d, false)
	w.AwaitRows(t, timeout, 20)
	wantAllRows(t, d, w, "the deletion of the ConfigMap")
}

// recoverFromDeletedStore deletes the ConfigMap, and runs the first command that "stolonctl status" advises.
func recoverFromDeletedStore(t *testing.T, d *kubecluster.Database, wasRestored bool) {
	t.Helper()
	master := strings.Replace(d.Master().Metadata.Name, "stolon-keeper-", "keeper", 1)
	d.Kubectl("label", "configmap/stolon-cluster-stolon", "component-")
	d.Kubectl("delete", "configmap/stolon-cluster-stolon")
	if wasRestored {
		d.Kubectl("rollout", "restart", "deployment/stolon-sentinel")
		d.Kubectl("rollout", "status", "deployment/stolon-sentinel", "--timeout", timeout.String())
	}

	var command string
	harness.Await(t, timeout, "status advises to continue with "+master, func() (string, bool) {
		status, err := d.Stolonctl("status", "--format", "table")
		command = regexp.MustCompile(`stolonctl .*`).FindString(status)
		return fmt.Sprint(status, err), strings.Contains(command, master) && !strings.Contains(status, "is new")
	})
	d.Kubectl("exec", "deployment/stolon-sentinel", "--", "sh", "-c", command+" --yes")
	d.AwaitHealthy()
}

func wantSafeDefaults(t *testing.T, d *kubecluster.Database) {
	t.Helper()
	const settings = "select current_setting('data_checksums'), current_setting('max_slot_wal_keep_size')"
	if got := d.Kubectl("exec", "stolon-keeper-0", "--", "psql", "-Atc", settings); got != "on|4GB" {
		t.Errorf("%s: got %s, want on|4GB", settings, got)
	}
	harness.Await(t, timeout, "all but the master have the label of a standby", func() (string, bool) {
		got := d.Kubectl("get", "pods", "--selector=component=stolon-keeper,stolon-role!=standby", "--output=name")
		return got, got == "pod/"+d.Master().Metadata.Name
	})
}

// applyTemplate runs "helm template | kubectl apply", and returns the output.
func applyTemplate(t *testing.T, d *kubecluster.Database, flags ...string) string {
	t.Helper()
	helm := []string{"helm", "template", "stolon", "examples/kubernetes/chart", "--namespace", d.Namespace}
	manifests := kubecluster.Run(t, append(helm, flags...)...)
	return kubecluster.RunWithInput(t, manifests, "kubectl", "--namespace", d.Namespace, "apply", "-f", "-")
}

// testSpecFromGit changes the values as Argo CD does, without Helm's hooks.
func testSpecFromGit(t *testing.T, c *kubecluster.Cluster) {
	d := c.NewDatabase(t, "git", "restricted")
	apply := func(spec, wantCondition string) string {
		t.Helper()
		applied := applyTemplate(t, d,
			"--set-json", "clusterSpec="+spec, "--set", "application.initSQL=create table once ()")
		job := regexp.MustCompile(`job.batch/stolon-setup-\w+`).FindString(applied)
		d.Kubectl("wait", job, "--for=condition="+wantCondition, "--timeout", timeout.String())
		return job
	}

	const first = `{"pgParameters": {"archive_command": "old"}}`
	firstJob := apply(first, "Complete")
	d.Connect()
	application(t, d).Query("insert into once default values")
	// As "stolonctl upgrade" does, this changes the archive's location.
	stolonctl(t, d, "update", "--patch", `{"pgParameters": {"lock_timeout": "1h", "archive_command": "new"}}`)
	before := stolonctl(t, d, "spec")

	apply(`{"failInterval": "21s", "pgParameters": {"archive_command": "old", "work_mem": "9MB", "my.text": "it's \\"},
		"role": "standby", "initMode": "pitr", "newConfig": {"locale": "C"}}`, "Complete")
	d.Service.AwaitQuery(timeout, "show work_mem", "9MB")
	d.Kubectl("wait", firstJob, "--for=delete", "--timeout", timeout.String())

	for _, step := range []struct{ spec, condition string }{
		{first, "Complete"},
		{`{"failIntervall": "30s", "pgParameters": {"work_mem": "7MB"}}`, "Failed"},
		{`{"pgParameters": {"work_mem": "much"}}`, "Failed"},
		{`{"failInterval": "soon"}`, "Failed"},
	} {
		apply(step.spec, step.condition)
		if got := stolonctl(t, d, "spec"); got != before {
			t.Errorf("after %s the spec is\n%s\nwant\n%s", step.spec, got, before)
		}
	}

	d.Kubectl("delete", "pods", "--selector=component=stolon-sentinel") // they must start despite the invalid values
	d.AwaitHealthy()
}

// application returns the Service for the application's role and database.
func application(t *testing.T, d *kubecluster.Database) harness.Server {
	t.Helper()
	password := d.Kubectl("get", "secret", "stolon-app", "--output=go-template={{.data.password | base64decode}}")
	return d.Service.As("app", password).With("dbname=app")
}

func testPgBouncer(t *testing.T, c *kubecluster.Cluster) {
	d := c.Install(t, "pgbouncer", "--set", "pgbouncer.enabled=true")
	pool := application(t, d)
	pool.Port = "5432"
	// Each PgBouncer learns of the role at its next lookup.
	for _, p := range d.Pods() {
		if p.Metadata.Labels["component"] != "stolon-proxy" {
			continue
		}
		harness.Await(t, timeout, p.Metadata.Name+" has the verifier of the application only", func() (string, bool) {
			users := d.Kubectl("exec", p.Metadata.Name, "--container=pgbouncer", "--",
				"cut", "--delimiter= ", "--fields=1", "/dev/shm/userlist.txt")
			return users, users == `"app"`
		})
	}
	if pool.As(d.Service.User, d.Service.Password).Connect(10*time.Second) == nil {
		t.Error("PgBouncer admits the superuser")
	}

	harness.WantNoErrors(t, pool, "app", timeout, func() {
		d.Helm("upgrade", "--reuse-values", "--set-string", "keeper.podLabels.revision=2")
		d.Kubectl("rollout", "status", "statefulset/stolon-keeper", "--timeout", timeout.String())
	})
	if history := stolonctl(t, d, "history"); !strings.Contains(history, "switchover done") {
		t.Errorf("the rolling update has not moved the master:\n%s", history)
	}
}

// backUp takes a full backup by a Job of the given name. The CronJob must record the success, for the alert rule.
func backUp(d *kubecluster.Database, job string) {
	const cronJob = "cronjob/stolon-backup-full"
	d.Kubectl("create", "job", job, "--from="+cronJob)
	d.Kubectl("wait", "job/"+job, "--for=condition=Complete", "--timeout", timeout.String())
	d.Kubectl("wait", cronJob, "--for=jsonpath={.status.lastSuccessfulTime}", "--timeout", timeout.String())
}

// pgbackrest runs a command of pgBackRest in the master's pod, and returns its output.
func pgbackrest(d *kubecluster.Database, command string) string {
	return d.Kubectl("exec", d.Master().Metadata.Name, "--", "pgbackrest", command)
}

// testBackups restores into other namespaces, which have nothing of the first cluster but its repository.
func testBackups(t *testing.T, c *kubecluster.Cluster) {
	install := func(t *testing.T, namespace, values string) *kubecluster.Database {
		d := c.NewDatabase(t, namespace, "restricted")
		d.CreateSharedClaim("backups")
		d.Helm("install", "--set", "backup.existingClaim=backups,"+values)
		d.Connect()
		return d
	}

	var beforeThirdRow string
	backedUp := t.Run("BackUp", func(t *testing.T) {
		d := install(t, "backup", "backup.enabled=true,backup.retention=1,keeper.walStorage.size=2Gi")
		app := application(t, d)
		app.Query("create table saved as select 1 as n")
		backUp(d, "backup")
		info := d.Kubectl("exec", "stolon-keeper-0", "--", "pgbackrest", "info")
		if strings.Count(info, "full backup") != 1 {
			t.Errorf("want one full backup:\n%s", info)
		}

		survive(t, d, d.StartWriter(0), "partition")
		app.Query("insert into saved values (2)")
		beforeThirdRow = app.Query("select now()::text")
		app.Query("insert into saved values (3)")
		pgbackrest(d, "check") // it waits for the archiver
	})
	if !backedUp {
		return
	}

	t.Run("RestoreLatest", func(t *testing.T) {
		d := install(t, "latest",
			"restore.stanza=stolon,backup.enabled=true,backup.stanza=second,keeper.walStorage.size=2Gi")
		application(t, d).AwaitQuery(timeout, "select count(*) from saved", "3")
		d.Kubectl("exec", d.Master().Metadata.Name, "--", "test", "-L", "/stolon-data/postgres/pg_wal")
		backUp(d, "backup")
	})
	t.Run("RestoreToTime", func(t *testing.T) {
		d := install(t, "earlier", "restore.stanza=stolon,restore.targetTime="+beforeThirdRow)
		app := application(t, d)
		app.AwaitQuery(timeout, "select count(*) from saved", "2")

		app.Query("insert into saved values (4)")
		recoverFromDeletedStore(t, d, true) // that must not restore the backup again
		app.AwaitQuery(timeout, "select max(n) from saved", "4")
	})
}
