package cluster

import "time"

// Dependencies is the state of what a daemon depends on: the store's members, its own certificates, and the reader of
// its log. It is only reported to operators, and no decision uses it.
type Dependencies struct {
	Certificates []Certificate `json:"certificates,omitempty"`
	// StoreEndpoints has the URLs of the daemon's --store-endpoints if the store is etcd.
	StoreEndpoints []string `json:"storeEndpoints,omitempty"`
	// StoreVoters counts the voting members of the store, and UnreachableVoters names those that don't answer.
	// Only sentinels set them. StoreVoters is 0 if they are unknown.
	StoreVoters       int      `json:"storeVoters,omitempty"`
	UnreachableVoters []string `json:"unreachableVoters,omitempty"`
	// LogStalled reports that the daemon's standard error is not read, or too slowly.
	LogStalled bool `json:"logStalled,omitempty"`
}

// Certificate is the expiry of a certificate file.
type Certificate struct {
	Source  string    `json:"source"` // the flag or parameter that names the file
	Expires time.Time `json:"expires"`
	// RenewalDue is the time from which the coming expiry is reported as a problem.
	RenewalDue time.Time `json:"renewalDue"`
}
