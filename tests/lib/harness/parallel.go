package harness

import (
	"flag"
	"runtime"
	"strconv"
)

// SetDefaultParallelism parses the flags, and sets -parallel unless it was given. tests is its value on two cores, and
// larger machines run up to twice as many. Call it in TestMain.
//
// The default of "go test" is the number of cores, which is too low for tests that often wait. But once the processors
// are saturated, more tests only take longer: each cluster's probes run for longer, and its timeouts begin to expire.
func SetDefaultParallelism(tests int) {
	tests = tests * min(max(runtime.NumCPU(), 2), 4) / 2
	if err := flag.Set("test.parallel", strconv.Itoa(tests)); err != nil {
		panic("harness: " + err.Error())
	}
	flag.Parse()
}
