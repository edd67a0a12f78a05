package main

import (
	"time"

	"go.uber.org/zap"
)

// diskPatience is how long the checks at the start may take until the disk counts as one that
// hangs.
const diskPatience = 10 * time.Second

// tellIfHangs logs that the keeper can't start because its disk hangs, unless answers is called
// within patience: a call that reads such a disk never returns, and would say nothing.
func tellIfHangs(log *zap.Logger, dir string, patience time.Duration) (answers func()) {
	t := time.AfterFunc(patience, func() {
		log.Error("the keeper waits for its data directory, whose disk does not answer", zap.String("dataDir", dir))
	})
	return func() { t.Stop() }
}
