package cluster

import "time"

// Surroundings is what a daemon has found out about the things that it depends on. No decision uses it.
type Surroundings struct {
	Certificates []Certificate `json:"certificates,omitempty"`
	// StoreVoters counts the voting members of the store, and UnreachableVoters names those that don't answer.
	// Only sentinels set them. StoreVoters is 0 if they are unknown.
	StoreVoters       int      `json:"storeVoters,omitempty"`
	UnreachableVoters []string `json:"unreachableVoters,omitempty"`
}

// Certificate is the expiry of a certificate file.
type Certificate struct {
	Source  string    `json:"source"` // the flag or parameter that names the file
	Expires time.Time `json:"expires"`
	// RenewalDue is from when the expiry is reported.
	RenewalDue time.Time `json:"renewalDue"`
}
