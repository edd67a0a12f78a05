package status

import (
	"fmt"
	"regexp"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// sourceFault returns a fault in the master's files that fails base backups, and the keepers whose base backups it
// fails. There are no such keepers if no fault is known.
func (b *builder) sourceFault() (fault cluster.SourceFault, keepers []string) {
	for _, k := range b.status.presentKeepers() {
		if f := b.Keepers[k.UID].SourceFault; b.master != nil && f.DB == b.master.UID {
			fault = f
			keepers = append(keepers, k.UID)
		}
	}
	return fault, keepers
}

// sourceProblems reports that base backups fail because of a file of the master.
func sourceProblems(b *builder, master Keeper) []event.Problem {
	fault, keepers := b.sourceFault()
	if len(keepers) == 0 {
		return nil
	}

	if !fault.Checksum {
		p := event.MasterFileUnusable.Problem(master.UID, fault.Error, commaList(keepers))
		if fault.IOError {
			return []event.Problem{p.With(append(b.leaveDamagedMaster(master), master.onHost("check the disk"))...)}
		}
		repair := master.onHost("correct that file's owner and permissions")
		repair.Do += ", or move it out of the data directory if it is not PostgreSQL's"
		return []event.Problem{p.With(repair)}
	}

	file := ""
	if fault.File != "" {
		file = " of the file " + fault.File
	}
	repair := event.Action{Do: "without an intact standby, repair the relation as doc/operations/troubleshooting.md " +
		"shows, and then restart the keeper of " + commaList(keepers) + ", which retries at long intervals"}
	p := event.MasterDamaged.Problem(master.UID, file, commaList(keepers)).With(repair).With(findRelation(fault.File)...)
	return []event.Problem{p.With(b.leaveDamagedMaster(master)...)}
}

// leaveDamagedMaster returns the actions that continue with a standby's data. WAL doesn't carry a fault of the master's
// disk to the standbys. The former master would keep its files, and could be elected again.
func (b *builder) leaveDamagedMaster(master Keeper) []event.Action {
	remedy := b.moveMaster()
	if len(remedy) == 0 {
		return nil
	}
	remedy[0].Do = "continue with a standby, which has its own copy of the data"
	return append(remedy, event.Action{
		Do: fmt.Sprintf(`afterwards check the disk of %[1]s, and replace its data with "stolonctl reinit %[1]s"`, master.UID),
	})
}

// relationFile matches the path of a relation's file, and captures the OID of the database and the file node. The
// section "Database File Layout" of PostgreSQL's manual describes these paths.
var relationFile = regexp.MustCompile(`(?:^global|/(\d+))/(\d+)(?:_[a-z]+)?(?:\.\d+)?$`)

// findRelation returns the action that names the relation to which a file belongs, or none if the path is unknown.
func findRelation(file string) []event.Action {
	match := relationFile.FindStringSubmatch(file)
	if match == nil {
		return nil
	}
	database := "the database with the OID " + match[1]
	if match[1] == "" {
		database = "any database"
	}
	return []event.Action{{
		Do:      "find the damaged relation, run this SQL on the master in " + database,
		Command: "select oid::regclass from pg_class where pg_relation_filenode(oid) = " + match[2],
	}}
}
