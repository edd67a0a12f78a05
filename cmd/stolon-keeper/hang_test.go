package main

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestAStartThatHangsIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		tellIfHangs(zap.New(core), "/data", time.Second)()
		time.Sleep(time.Minute)
		if n := logs.Len(); n != 0 {
			t.Errorf("a start that went well is told of: %v", logs.All())
		}
		tellIfHangs(zap.New(core), "/data", time.Second)
		time.Sleep(time.Minute)
		if n := logs.FilterField(zap.String("dataDir", "/data")).Len(); n != 1 {
			t.Errorf("a start that hangs is told of %d times, want once", n)
		}
	})
}
