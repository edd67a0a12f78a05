package harness

import (
	"flag"
	"strconv"
)

// SetDefaultParallelism parses the flags, and sets -parallel unless it was given. Its default is the number of cores,
// which is too low for tests that mostly wait. Call it in TestMain.
func SetDefaultParallelism(tests int) {
	if err := flag.Set("test.parallel", strconv.Itoa(tests)); err != nil {
		panic("harness: " + err.Error())
	}
	flag.Parse()
}
