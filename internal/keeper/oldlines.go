package keeper

import (
	"context"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/log"
)

// An oldLine is a line by which 0.17 told the state of a keeper. Scripts look for
// them, such as for the keeper whose db is asked to be master.
type oldLine struct {
	code  event.Code
	value string // the argument of the event, if it has one
}

// oldLines returns the lines that 0.17 would log of the state, in its order.
func (s shared) oldLines(boot string) []oldLine {
	if s.Data == nil {
		if s.Absent {
			return []oldLine{{code: event.NoClusterData}}
		}
		return nil
	}
	me, db := s.Data.Keepers[s.KeeperUID], s.DB()
	switch {
	case me == nil:
		return []oldLine{{code: event.KeeperNotRegistered}}
	case db == nil:
		return []oldLine{{code: event.NoDB}}
	case me.Status.BootUUID != boot:
		return []oldLine{{code: event.BootUIDDiffers, value: boot}}
	}
	var lines []oldLine
	if db.UID != s.local.DB.UID {
		lines = append(lines, oldLine{code: event.DBUIDDiffers, value: db.UID})
	}
	// A replaced master keeps its role in the cluster data until its db is removed.
	// It is run as a standby, and must not be found beside the real master.
	master := db.Spec.Role == cluster.RoleMaster && s.Data.Cluster.Status.Master == db.UID
	if master {
		lines = append(lines, oldLine{code: event.MasterRoleRequested})
	} else {
		line := oldLine{code: event.StandbyRoleRequested}
		if f := db.Spec.FollowConfig; f != nil {
			line.value = f.DBUID
		}
		lines = append(lines, line)
	}
	if r := s.Report; r.Sample != nil && r.DBUID == db.UID && r.Sample.Primary == master {
		lines = append(lines, oldLine{code: map[bool]event.Code{true: event.AlreadyMaster, false: event.AlreadyStandby}[master]})
	}
	return lines
}

// tellOldLines logs those lines of 0.17 that were not true before, or all.
func (p *parts) tellOldLines(all bool) {
	var lines, before []oldLine
	p.updateShared(func(s *shared) {
		lines, before = s.oldLines(p.opts.BootUUID), s.toldLines
		s.toldLines = lines
	})
	for _, l := range lines {
		switch {
		case !all && slices.Contains(before, l):
		case l.value != "":
			log.Event(p.log, event.Event{Code: l.code, Args: []any{l.value}})
		default:
			log.Event(p.log, event.Event{Code: l.code})
		}
	}
}

// repeatOldLines logs the state as often as 0.17 does (--log-compat).
func (k *Keeper) repeatOldLines(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(k.snapshot().Settings().SleepInterval.Duration):
		}
		k.tellOldLines(true)
		if s := k.snapshot(); s.DB() != nil && s.DB().UID == s.local.DB.UID && s.DB().Generation == s.local.DB.Generation {
			log.Event(k.log, event.Event{Code: event.ParametersUnchanged})
			log.Event(k.log, event.Event{Code: event.HBAUnchanged})
		}
	}
}
