package conf

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"stolon/internal/cluster"
)

// raiseToStandbyMinimums keeps a standby's limits at the values that its data requires (CheckRequiredParameterValues in
// xlog.c). If the primary lowers a limit, the standby's limit is lowered once the standby has replayed that change.
func (r Renderer) raiseToStandbyMinimums(params map[string]string) {
	for _, name := range cluster.StandbyMinimums() {
		minimum, known := r.Instance.StandbyMinimums[name]
		if !known && r.Applied != nil {
			minimum, _ = limitValue(r.Applied.Parameters, name, r.Instance.MajorVersion)
		}
		if desired, valid := limitValue(params, name, r.Instance.MajorVersion); valid && desired < minimum {
			params[name] = strconv.Itoa(minimum)
		}
	}
}

// MayLowerLimits reports whether a limit is to become lower than its applied value, or the applied values are unknown.
// The configuration of a standby then depends on Instance.StandbyMinimums.
func (r Renderer) MayLowerLimits() bool {
	if r.Applied == nil {
		return true
	}

	params, _ := r.baseParameters("")
	for _, name := range cluster.StandbyMinimums() {
		desired, valid := limitValue(params, name, r.Instance.MajorVersion)
		if applied, _ := limitValue(r.Applied.Parameters, name, r.Instance.MajorVersion); valid && desired < applied {
			return true
		}
	}
	return false
}

// LowersLimit reports whether the DB's spec has a lower limit than the instance runs with.
func (r Renderer) LowersLimit() bool {
	params, _ := r.baseParameters("")
	return slices.ContainsFunc(cluster.StandbyMinimums(), func(name string) bool {
		desired, valid := limitValue(params, name, r.Instance.MajorVersion)
		return valid && desired < r.Instance.Limits[name]
	})
}

// limitValue returns the value of a limit in params, or its default in that major version. It returns 0 and false if
// the value is not a number.
func limitValue(params map[string]string, name string, major int) (int, bool) {
	text, isSet := params[name]
	if !isSet {
		return cluster.LimitDefault(name, major), true
	}

	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, false
	}
	return n, true
}

// CheckPreparedTransactions returns an error if data with that many prepared transactions would not start with the
// parameters of db and those that were inherited from the data.
func CheckPreparedTransactions(db *cluster.DB, transactions int, inherited map[string]string) error {
	params := map[string]string{}
	maps.Copy(params, inherited)
	maps.Copy(params, db.Spec.PGParameters)

	limit, valid := limitValue(params, "max_prepared_transactions", 0) // all versions have the same default
	if !valid || transactions <= limit {
		return nil
	}
	return fmt.Errorf("prepared transactions in the data: %d, but max_prepared_transactions would be %d: "+
		"set it to %d or more in pgParameters of the cluster spec, "+
		"or finish them first (COMMIT PREPARED, ROLLBACK PREPARED)", transactions, limit, transactions)
}
