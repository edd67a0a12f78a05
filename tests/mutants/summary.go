package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// outcome is the result of running a mutant. The zero value means that it has survived.
type outcome struct {
	killedBy string // a test or a seed
	seed     int    // that killed it; 0 for a unit test
	noEffect bool   // the simulation ran, and every seed had the same trace as without the mutant
	err      error  // it could not be run
}

// summary counts the outcomes.
type summary struct {
	killedByUnitTests  int
	killedBySimulation int
	equivalent         int
	noEffect           int
	seedsToKill        []int // for the mutants that have an effect on the simulation
	survivors          []string
	errors             []string
}

// add counts an outcome and prints it.
func (s *summary) add(m mutant, o outcome, took time.Duration) {
	var verdict string
	var list *[]string
	switch {
	case o.err != nil:
		verdict, list = "ERROR: "+o.err.Error(), &s.errors
	case m.equivalent != "" && o.killedBy != "":
		verdict, list = "ERROR: marked as equivalent, but killed by "+o.killedBy, &s.errors
	case m.equivalent != "":
		verdict = "equivalent"
		s.equivalent++
	case o.noEffect:
		verdict, list = "SURVIVED, without an effect on any seed", &s.survivors
		s.noEffect++
	case o.killedBy == "":
		verdict, list = "SURVIVED", &s.survivors
		s.seedsToKill = append(s.seedsToKill, math.MaxInt)
	case o.seed == 0:
		verdict = "killed by " + o.killedBy
		s.killedByUnitTests++
	default:
		verdict = "killed by " + o.killedBy
		s.killedBySimulation++
		s.seedsToKill = append(s.seedsToKill, o.seed)
	}

	line := fmt.Sprintf("%s: %s", m, verdict)
	fmt.Printf("%s (%s)\n", line, took.Round(100*time.Millisecond))
	if list != nil {
		firstLine, _, _ := strings.Cut(line, "\n")
		*list = append(*list, firstLine)
	}
}

func (s *summary) total() int {
	return s.killedByUnitTests + s.killedBySimulation + s.equivalent + len(s.survivors) + len(s.errors)
}

func (s *summary) print() {
	for _, line := range slices.Concat(s.survivors, s.errors) {
		fmt.Println("  " + line)
	}

	killed := s.killedByUnitTests + s.killedBySimulation
	fmt.Printf("score: %d of %d killed (%d by unit tests, %d by the simulation); %d more are equivalent\n",
		killed, s.total()-s.equivalent, s.killedByUnitTests, s.killedBySimulation, s.equivalent)
	if s.noEffect > 0 {
		fmt.Printf("%d survivors have no effect on any seed\n", s.noEffect)
	}
	if s.killedBySimulation > 0 {
		slices.Sort(s.seedsToKill)
		if median := s.seedsToKill[len(s.seedsToKill)/2]; median != math.MaxInt {
			fmt.Printf("the simulation needs a median of %d seeds to kill a mutant that has an effect\n", median)
		}
	}
}

// err returns an error if a mutant could not be run or, unless that is allowed, has survived.
func (s *summary) err(allowSurvivors bool) error {
	if len(s.errors) > 0 || (len(s.survivors) > 0 && !allowSurvivors) {
		return fmt.Errorf("%d survivors, %d errors", len(s.survivors), len(s.errors))
	}
	return nil
}
