package cluster

import (
	"encoding/json"
)

// SpecExtensions is a backup of the extensions that a cluster's Spec sets. 0.17 drops them when it writes
// the cluster data. A program of this version writes the Spec and this record in one transaction, so
// a field that only the record has was dropped by 0.17.
type SpecExtensions struct {
	ClusterUID string                     `json:"clusterUID"`
	Fields     map[string]json.RawMessage `json:"fields"` // by JSON name
}

// SpecExtensions returns the record for the cluster's current Spec.
func (c *Cluster) SpecExtensions() SpecExtensions {
	return SpecExtensions{ClusterUID: c.UID, Fields: c.Spec.extensions()}
}

// extensions returns the fields that are set and that 0.17 doesn't know, by JSON name.
func (s *Spec) extensions() map[string]json.RawMessage {
	out := map[string]json.RawMessage{}
	for row, value := range fields(s) {
		if row.extension && isSet(value) {
			out[row.path] = mustMarshal(value.Interface())
		}
	}
	return out
}

// RestoreExtensions sets the fields that backup has and the Spec lacks, and returns their names. It
// skips fields that would make the Spec invalid, and those of later versions. backup may be nil.
func (c *Cluster) RestoreExtensions(backup *SpecExtensions) []string {
	if backup == nil || backup.ClusterUID != c.UID {
		return nil
	}

	present := c.Spec.extensions()
	var restored []string
	for _, name := range SortedKeys(backup.Fields) {
		if present[name] != nil {
			continue
		}

		next := *c.Spec
		field, err := json.Marshal(map[string]json.RawMessage{name: backup.Fields[name]})
		if err != nil || json.Unmarshal(field, &next) != nil {
			continue
		}
		if next.ValidateStored() == nil && next.extensions()[name] != nil {
			*c.Spec = next
			restored = append(restored, name)
		}
	}
	return restored
}
