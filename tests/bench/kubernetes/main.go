// Command kubernetes measures the Helm chart with its default values on a real three-node cluster: its
// installation, the load that an idle database puts on the API server, and for each fault the longest time without an
// acknowledged commit: of the cluster, and of each client that writes through the Service. They differ
// while the Service sends connections to a proxy on a lost node.
//
//	./test kubernetes bench -n 5 -fault kill,drain
//
// The faults are those of package kubecluster. The chart gets a third proxy, so that 8 processes run.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/kubecluster"
)

func main() {
	runs := flag.Int("n", 5, "number of measurements of each kind")
	names := flag.String("fault", "", "comma-separated faults: kill, delete, drain, rollout, partition (default all)")
	window := flag.Duration("idle", 10*time.Second, "duration of one measurement of the idle load; 0 skips it")
	values := flag.String("set", "proxy.replicas=3", "values of the chart, as for helm --set")
	clients := flag.Int("clients", 3, "number of clients")
	verbose := flag.Bool("v", false, "print stolonctl history after each fault")
	flag.Parse()
	faults, err := kubecluster.Faults(strings.FieldsFunc(*names, func(r rune) bool { return r == ',' })...)
	if err != nil {
		log.Fatal(err)
	}
	if *runs < 1 || *clients < 1 {
		log.Fatal("-n and -clients must be at least 1")
	}

	kubecluster.Isolate()
	os.Exit(harness.Run(func(t *harness.Script) {
		nodes := kubecluster.Start(t)
		start := time.Now()
		d := nodes.Install(t, "bench", "--set", *values)
		fmt.Printf("helm install, until the cluster is healthy: %.1f s\n", time.Since(start).Seconds())
		if *window > 0 {
			measureIdleLoad(t, d, *runs, *window)
		}
		var writers []*harness.Writer
		for i := range *clients {
			writers = append(writers, d.StartWriter(i))
		}
		for _, fault := range faults {
			measureFault(t, d, writers, fault, *runs, *verbose)
		}
	}))
}

// measureIdleLoad counts the changes of ConfigMaps and pods, and their size as watchers receive them.
func measureIdleLoad(t *harness.Script, d *kubecluster.Database, runs int, window time.Duration) {
	var rates, sizes []float64
	for range runs {
		var writes, size int
		pods := podVersions(d)
		path := fmt.Sprintf("/api/v1/namespaces/%s/configmaps?watch=true&timeoutSeconds=%.0f", d.Namespace, window.Seconds())
		events, err := d.Cluster.Request(http.MethodGet, path)
		if err != nil {
			t.Fatal(err)
		}
		for event := range bytes.Lines(events) {
			if bytes.HasPrefix(event, []byte(`{"type":"MODIFIED"`)) {
				writes++
				size += len(event)
			}
		}
		if writes == 0 {
			t.Fatalf("no ConfigMap was written in %s", window)
		}
		if podVersions(d) != pods {
			fmt.Println("idle: pods were written too, which is not counted")
		}
		rates = append(rates, float64(writes)/window.Seconds())
		sizes = append(sizes, float64(size)/float64(writes)/1000)
	}
	fmt.Printf("idle, %d processes: n %d, median %.1f writes/s of %.1f kB\n",
		len(d.Pods()), runs, harness.Median(rates), harness.Median(sizes))
}

func podVersions(d *kubecluster.Database) string {
	return d.Kubectl("get", "pods", "--output", "jsonpath={.items[*].metadata.resourceVersion}")
}

func measureFault(
	t *harness.Script, d *kubecluster.Database, writers []*harness.Writer, fault kubecluster.Fault, runs int, verbose bool,
) {
	var gaps, clientGaps []float64
	for i := range runs {
		time.Sleep(time.Second + rand.N(2*time.Second)) // no fixed phase to the heartbeats
		start := d.Inject(fault, writers...)
		gaps = append(gaps, harness.Gap(start, writers...).Seconds())
		for _, w := range writers {
			clientGaps = append(clientGaps, w.Gap(start).Seconds())
		}
		fmt.Printf("%s %d at %s: %.2f s; clients %.2f\n",
			fault.Name, i+1, start.UTC().Format("15:04:05.000"), gaps[i], clientGaps[i*len(writers):])
		if verbose {
			history, err := d.Stolonctl("history", "--last", "15")
			if err != nil {
				t.Fatal(err)
			}
			fmt.Println(history)
		}
	}

	var lost []int
	for _, w := range writers {
		lost = append(lost, w.Lost(d.Service)...)
	}
	fmt.Printf("%s: n %d, median %.2f s, longest %.2f s; a client: median %.2f s, longest %.2f s; %d rows lost\n",
		fault.Name, runs, harness.Median(gaps), slices.Max(gaps), harness.Median(clientGaps), slices.Max(clientGaps),
		len(lost))
	if len(lost) > 0 {
		t.Errorf("acknowledged rows are lost: %v", lost)
	}
}
