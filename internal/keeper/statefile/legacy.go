package statefile

import "stolon/internal/keeper/pgconfig"

// loadLegacyRollouts reads the three files in which earlier builds kept the last known good configuration. They are
// never written, and are ignored once rolloutsFile exists.
func loadLegacyRollouts(files Files, clusterUID string) (pgconfig.Rollouts, error) {
	var accepted map[string]string
	var hba struct {
		Known bool
		Lines []string
	}
	var untried struct {
		InForce  map[string]string
		Reverted map[string]struct{ Asked, Before string }
	}
	for _, f := range []file{{"acceptedstate", &accepted}, {"hbastate", &hba}, {"untriedstate", &untried}} {
		if _, err := f.load(files); err != nil {
			return pgconfig.Rollouts{}, err
		}
	}

	rollouts := pgconfig.Rollouts{
		ClusterUID: clusterUID,
		Parameters: pgconfig.ParameterRollouts{}.Accept(accepted),
		Startup:    pgconfig.ParameterRollouts{}.Accept(untried.InForce),
		HBA:        pgconfig.Rollout[[]string]{LastGood: hba.Lines, HasLastGood: hba.Known},
	}
	for name, reverted := range untried.Reverted {
		rollouts.Startup[name] = pgconfig.Rollout[string]{
			LastGood:    reverted.Before,
			HasLastGood: true,
			Rejected:    &pgconfig.Rejection[string]{Value: reverted.Asked},
		}
	}
	return rollouts, nil
}
